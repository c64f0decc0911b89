package broker

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// TestBusyRequestsAreTurnedAway (fault F50): operator requests that pile up
// behind a slow disk are refused with code 2 at once, and everything else goes
// on meanwhile. It runs on real time, because the requests wait for a mutex.
func TestBusyRequestsAreTurnedAway(t *testing.T) {
	dir := t.TempDir()
	disk, _ := faultyDisk(t, dir)
	e := start(t, dir, func(o *Options, _ *spool.Options) { o.FS = disk })
	// Not by request 17: its place might not be free again when the test begins.
	e.mustSend("t", 0, "", "x")
	slow := make(chan struct{})
	release := sync.OnceFunc(func() { close(slow) })
	defer release()
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Write && strings.HasPrefix(filepath.Base(op.Name), "topics.json") {
			<-slow
		}
		return nil
	})
	operator := e.join(t)
	const asked = adminLimit + 10
	answers := make([]<-chan *protocol.Command, asked)
	for i := range answers {
		answers[i] = operator.later(protocol.UpdateAndCreateTopic, topicHeader(fmt.Sprint("made", i), 1), nil)
	}
	// Refusals come at once; no others can while the disk is slow.
	for _, answer := range answers[adminLimit:] {
		got := operator.await(answer)
		operator.want(got, protocol.SystemBusy)
		if !strings.HasPrefix(got.Remark, "[REJECTREQUEST]") {
			t.Errorf("remark %q", got.Remark)
		}
	}
	e.mustSend("t", 0, "", "y")
	e.wantMax("t", 0, 2)
	if got := e.pullAll("t", 0, 0); len(got) != 2 {
		t.Errorf("%d messages", len(got))
	}
	e.heartbeatOfKnownGroup()
	release()
	for i, answer := range answers[:adminLimit] {
		operator.want(operator.await(answer), protocol.Success)
		e.must(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: fmt.Sprint("made", i)}, nil)
	}
	e.want(e.call(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: fmt.Sprint("made", asked-1)}, nil), protocol.TopicNotExist)
}

// heartbeatOfKnownGroup sends a heartbeat that has nothing to create.
func (e *engine) heartbeatOfKnownGroup() {
	e.t.Helper()
	e.want(e.beat(protocol.HeartbeatData{ClientID: "c", ProducerDataSet: []protocol.ProducerData{{GroupName: "p"}}}), protocol.Success)
}

// TestConsumersThatDoNotRead (fault F50): connections that ask for much and take
// nothing cost bounded memory and hold up nobody.
func TestConsumersThatDoNotRead(t *testing.T) { simulate(t, testConsumersThatDoNotRead) }

func testConsumersThatDoNotRead(t *testing.T) {
	e := start(t, t.TempDir(), func(_ *Options, so *spool.Options) { so.SegmentBytes, so.Flush = 16<<20, spool.FlushAsync })
	e.createTopic("t", 1)
	for range 4 {
		e.mustSend("t", 0, "", string(filled(60<<10, "x")))
	}
	var pulls []byte
	for i := range 200 { // 48 MB of answers
		req := protocol.NewRequest(protocol.PullMessage, pullHeader("t", 0, 0, "*", 0), nil)
		req.Opaque = int32(i)
		pulls = req.AppendTo(pulls)
	}
	for range 20 {
		e.dial(t).write(pulls)
	}
	synctest.Wait()
	began := time.Now()
	for i := range 100 {
		e.mustSend("t", 0, "", fmt.Sprint(i))
	}
	e.wantMax("t", 0, 104)
	if got := e.pull(pullHeader("t", 0, 4, "*", 0)); len(got.messages) != 32 {
		t.Errorf("%d messages, code %d", len(got.messages), got.code)
	}
	if took := time.Since(began); took > 0 {
		t.Errorf("others took %v", took)
	}
	// What these pulls would be answered with is 20 × 48 MB. A connection
	// collects one burst at a time, and its peer's window holds the rest back.
	if got := e.broker.Totals().PulledBytes; got > 20*16<<20 {
		t.Errorf("%d bytes were made for connections that read none", got)
	}
}

// TestStalledDiskRefusesSends (faults F50, F51): while the disk does not get on, sends are
// refused at once with the reason. None of those is stored, each of the others is, once.
func TestStalledDiskRefusesSends(t *testing.T) { simulate(t, testStalledDiskRefusesSends) }

func testStalledDiskRefusesSends(t *testing.T) {
	dir := t.TempDir()
	disk, onDisk := faultyDisk(t, dir)
	e := start(t, dir, func(o *Options, so *spool.Options) {
		onDisk(o, so)
		so.StallLimit = 50 * time.Millisecond
	})
	e.createTopic("t", 1)
	time.Sleep(time.Millisecond) // the spool takes a flush that began at its own start time for none
	release := blockFlush(disk)
	defer release()
	waiting := e.join(t)
	first := waiting.later(protocol.SendMessageV2, sendHeader("t", 0, ""), []byte("waits"))
	stored := 1
	var refused *protocol.Command
	eventually(t, "sends are refused", func() bool { // those that need no flush: each is answered at once
		refused = e.send("t", 0, "WAIT\x01false\x02", "accepted")
		if refused.Code == 0 {
			stored++
		}
		return refused.Code != 0
	})
	for _, answer := range []*protocol.Command{refused, e.send("t", 0, "", "refused")} {
		e.want(answer, protocol.SystemBusy)
		for _, part := range []string{"[PC_SYNCHRONIZED]broker busy", "a flush of", "at most 50ms", "try again in a second"} {
			if !strings.Contains(answer.Remark, part) {
				t.Errorf("remark %q does not say %q", answer.Remark, part)
			}
		}
	}
	if lasts, err := strconv.Atoi(e.runtimeInfo()["pageCacheLockTimeMills"]); err != nil || lasts != 51 {
		t.Errorf("runtime info: the disk is busy for %d ms, %v", lasts, err)
	}
	release()
	waiting.want(waiting.await(first), protocol.Success)
	eventually(t, "sends are taken again", func() bool { return e.send("t", 0, "", "after").Code == 0 })
	e.wantMax("t", 0, int64(stored)+1)
	got := bodies(e.pullAll("t", 0, 0))
	if len(got) != stored+1 || slices.Contains(got, "refused") || got[stored] != "after" {
		t.Errorf("%d messages, want %d accepted and the last: %q", len(got), stored, got)
	}
}

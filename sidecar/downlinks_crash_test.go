package sidecar

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
)

// cutPower runs an edge until a flush of its log, and returns what a power cut during that flush leaves. The flush
// fails, so the upstream learns nothing about its messages.
func (c commander) cutPower(t *testing.T, dir string, flush int64, rng *rand.Rand) (left string) {
	disk, left := sure(faultfs.New(dir)), filepath.Join(t.TempDir(), "left")
	var flushes atomic.Int64
	cut := make(chan error, 1)
	s := start(t, dir, map[string]forward.Sender{"core": c.sender()}, func(o *setup) { o.Spool.FS, o.FS = disk, disk })
	s.must("other", "creates the first segment")
	synctest.Wait()
	s.spoolErr = spool.ErrBroken
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Sync && filepath.Base(filepath.Dir(op.Name)) == "commitlog" && flushes.Add(1) == flush {
			cut <- disk.Crash(rng, left)
			return &faultfs.Fault{Err: syscall.EIO}
		}
		return nil
	})
	next := s.sidecar.Settings()
	next.Downlinks = downlink.Settings{"d": c.sub}
	s.sidecar.Apply(next)
	await(t, "the power cut", func() bool { return len(cut) > 0 })
	if err := <-cut; err != nil {
		t.Fatal(err)
	}
	s.stop()
	return left
}

func TestDownlinkRepeatsNothingAfterPowerCuts(t *testing.T) {
	fixture.Slow(t)
	withCommanders(t, func(t *testing.T, c commander) {
		// Each of the nine flushes can keep a batch of 32, and the last cut still needs messages.
		dir, bodies, rng := t.TempDir(), c.publishAll(numbered("c", 300)), rand.New(rand.NewPCG(1, 2))
		for _, flush := range []int64{2, 1, 3, 1, 1, 1} {
			dir = c.cutPower(t, dir, flush, rng)
		}
		s := c.startEdge(t, dir)
		time.Sleep(15 * time.Second) // cheaper than polling until JetStream delivers again
		await(t, "all acknowledgements", func() bool { return c.acknowledged() == int64(len(bodies)) })
		s.wantCommands(bodies...)
	})
}

func (q *commandQueue) reset(offset int64) {
	h := &protocol.ResetOffsetRequest{Topic: "commands", Group: "edge", QueueID: protocol.Some(q.queue.QueueID), Offset: protocol.Some(offset), IsForce: true}
	response := sure(newClient(q.t, q.namesrv).Call(deadline(q.t), q.address.String(), protocol.NewRequest(protocol.InvokeBrokerToResetOffset, h, nil)))
	if err := response.Err(); err != nil {
		q.t.Fatal(err)
	}
}

// noEpochs makes a broker ignore epochs, as release 72ff334 does.
type noEpochs struct{}

func (noEpochs) Admit(req *protocol.Command) *protocol.Error {
	req.Fields = slices.DeleteFunc(req.Fields, func(f protocol.Field) bool { return string(f.Key) == queueepoch.Field })
	return nil
}

// likeApache also rejects the request by which a sidecar recognizes Sluice.
type likeApache struct{}

func (likeApache) Admit(req *protocol.Command) *protocol.Error {
	if _, ok := req.Fields.Get(protocol.FieldKeepAlive); ok {
		return protocol.Errorf(protocol.RequestCodeNotSupported, "not Sluice")
	}
	return noEpochs{}.Admit(req)
}

func (q *commandQueue) commitElsewhere(offset int64) {
	q.commit(offset)
	q.guardWith(likeApache{})
}

func (q *commandQueue) resetAndRestart(offset int64) {
	q.reset(offset)
	q.stop()
	q.start()
}

func TestStoppedDownlinkTellsAResetFromLostCommits(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		move         func(*commandQueue, int64)
		to, repeated int64 // of 50 messages
	}{
		"reset to the last message":         {(*commandQueue).reset, 49, 1},
		"reset to the start":                {(*commandQueue).reset, 0, 50},
		"one batch is not committed":        {(*commandQueue).commit, 18, 0},
		"the broker has lost more":          {(*commandQueue).commit, 3, 0},
		"reset by many batches":             {(*commandQueue).resetAndRestart, 3, 47},
		"another broker lacks a batch":      {(*commandQueue).commitElsewhere, 18, 0},
		"a tool commits further back there": {(*commandQueue).commitElsewhere, 17, 33},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				q, dir, bodies := newCommandQueue(t), t.TempDir(), numbered("c", 50)
				q.send(bodies...)
				s := q.startEdge(t, dir)
				s.wantCommands(bodies...)
				s.stop()
				c.move(q, c.to)
				q.send("last")
				q.startEdge(t, dir).wantCommands(slices.Concat(bodies, bodies[50-c.repeated:], []string{"last"})...)
			})
		})
	}
}

func TestRunningDownlinkRepeatsNothingWhenTheBrokerLosesCommits(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		q, bodies := newCommandQueue(t), numbered("c", 50)
		q.send(bodies...)
		s := q.startEdge(t, t.TempDir())
		s.wantCommands(bodies...)
		time.Sleep(time.Second) // the last commit arrives
		q.commit(3)
		q.stop()
		q.start()
		q.send("last")
		s.wantCommands(append(bodies, "last")...)
	})
}

func TestDownlinkReadsAReleasedPositionFile(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		q, dir := newCommandQueue(t), t.TempDir()
		q.send("old", "new")
		time.Sleep(time.Second) // the name server learns of the new topic
		old := sure(newClient(t, q.namesrv).Pull(deadline(t), client.PullRequest{Queue: q.queue, Group: "edge", Max: 1})).Messages[0]
		data := binary.BigEndian.AppendUint64(make([]byte, 8), uint64(old.StoreTimestamp*1e6))
		name := sha256.Sum256(fmt.Appendf(nil, `"core" "edge" "commands" "%s/%d"`, q.queue.BrokerName, q.queue.QueueID))
		if err := os.Mkdir(filepath.Join(dir, "downlinks"), 0o750); err != nil {
			t.Fatal(err)
		}
		fixture.WriteFile(t, filepath.Join(dir, "downlinks", fmt.Sprintf("%x", name[:16])), string(binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data))))
		q.startEdge(t, dir).wantCommands("new")
	})
}

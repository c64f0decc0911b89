package broker

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

func deduplicating(o *Options, _ *spool.Options) { o.Deduplicate = true }

func numberedHeader(queue int32, props, sequence string, batch bool) *protocol.SendMessageRequestV2 {
	h := sendHeader("t", queue, props)
	h.Sequence, h.Batch = []byte(sequence), batch
	return h
}

// sendNumbered returns the response to a send, and its count of repeats.
func (p *peer) sendNumbered(h *protocol.SendMessageRequestV2, body []byte) (r protocol.SendMessageResponse, repeated string) {
	p.t.Helper()
	response := p.must(protocol.SendMessageV2, h, body)
	p.decode(response, &r)
	count, _ := response.Fields.Get(protocol.FieldRepeated)
	return r, string(count)
}

// logged returns the bodies of all records.
func (e *engine) logged() (all []string) {
	e.t.Helper()
	if err := e.spool.EachRecord(0, func(v *message.View) bool { all = append(all, string(v.Body())); return true }); err != nil {
		e.t.Fatal(err)
	}
	return all
}

func (e *engine) wantLogged(want ...string) {
	e.t.Helper()
	if got := e.logged(); !slices.Equal(got, want) {
		e.t.Errorf("the log has %q, want %q", got, want)
	}
}

// again restarts the engine, with the same address.
func (e *engine) again(t *testing.T, crash bool, change func(*Options, *spool.Options)) *engine {
	t.Helper()
	dir, address := e.dir, e.broker.Advertised()
	if crash {
		dir = e.crashCopy(t)
	}
	e.stop()
	return start(t, dir, func(o *Options, so *spool.Options) {
		if o.Advertise = address; change != nil {
			change(o, so)
		}
	})
}

func withID(id, body string) message.Message {
	return message.Message{Properties: message.AppendProperty(nil, message.PropertyUniqueKey, id), Body: []byte(body)}
}

func TestARepeatedSendOfAnyKindGetsItsFirstResult(t *testing.T) {
	fixture.Slow(t)
	restartAndCrash(t, func(t *testing.T, crash bool) {
		const id = "UNIQ_KEY\x01id\x02"
		sends := []struct {
			props, repeated string
			body            []byte
		}{
			{id, "1", []byte("plain")},
			{id + "WAIT\x01false\x02", "1", []byte("no wait")},
			{id + "DELAY\x0118\x02", "1", []byte("level")},
			{id + "TIMER_DELAY_SEC\x013600\x02", "1", []byte("timer")},
			{id + "TRAN_MSG\x01true\x02PGROUP\x01p\x02", "1", []byte("half")},
			{"", "3", batchBody(t, withID("a", "a"), withID("b", "b"), withID("a", "a"))},
		}
		header := func(i int, queue int32) *protocol.SendMessageRequestV2 {
			return numberedHeader(queue, sends[i].props, fmt.Sprintf("slot%d/5", i), sends[i].props == "")
		}
		e := start(t, t.TempDir(), nil)
		var first []protocol.SendMessageResponse
		for i, s := range sends {
			r, repeated := e.sendNumbered(header(i, 1), s.body)
			if first = append(first, r); repeated != "0" {
				t.Errorf("%q: %q repeats at first", s.body, repeated)
			}
		}
		for round := range 2 {
			for i, s := range sends {
				if r, repeated := e.sendNumbered(header(i, 2), s.body); r != first[i] || repeated != s.repeated {
					t.Errorf("round %d, %q: %+v with %q repeats, want %+v", round, s.body, r, repeated, first[i])
				}
			}
			e = e.again(t, crash, nil)
		}
		e.wantLogged("plain", "no wait", "level", "timer", "half", "a", "b", "a")
	})
}

func TestBadOrReusedNumbersAreRejected(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		for _, bad := range []string{"slot", "/1", "slot/", "slot/-1", "slot/9223372036854775807", strings.Repeat("s", 65) + "/1"} {
			e.want(e.call(protocol.SendMessageV2, numberedHeader(0, "", bad, false), []byte("x")), protocol.InvalidParameter)
		}
		e.want(e.call(protocol.SendMessageV2, numberedHeader(0, "DELAY\x01x\x02", "slot/1", false), []byte("a")), protocol.MessageIllegal)
		e.sendNumbered(numberedHeader(0, "", "slot/1", false), []byte("a"))
		e.want(e.call(protocol.SendMessageV2, numberedHeader(0, "", "slot/1", false), []byte("other")), protocol.MessageIllegal)
		e.sendNumbered(numberedHeader(0, "", "slot/7", false), []byte("a"))
		e.want(e.call(protocol.SendMessageV2, numberedHeader(0, "", "slot/1", false), []byte("a")), protocol.MessageIllegal)
		e.wantLogged("a", "a")
	})
}

func TestSlotsBelongToTheirUser(t *testing.T) {
	var s staging
	seen := map[landing.ID]bool{}
	for range 2 {
		for i := range 600 {
			user, slot := []byte(strconv.Itoa(i/30)), []byte(strconv.Itoa(i%30))
			id := s.slotCursor(user, slot)
			if seen[id] = true; id != s.slotCursor(user, slot) {
				t.Fatalf("slot %s of user %s has two cursors", slot, user)
			}
		}
	}
	if len(seen) != 600 || len(s.slots) >= 600 {
		t.Errorf("600 slots have %d cursors, of which %d are cached", len(seen), len(s.slots))
	}
}

func TestConcurrentCopiesOfSendsAreStoredOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), deduplicating)
		var want []string
		for i := range 40 {
			want = append(want, fmt.Sprintf("%02d", i))
		}
		var senders sync.WaitGroup
		for i := range 4 {
			p, order := e.join(t), slices.Clone(want)
			if i%2 == 1 { // two connections then want each other's cursors
				slices.Reverse(order)
			}
			senders.Go(func() {
				var responses []<-chan *protocol.Command
				for _, id := range order {
					for range 2 {
						responses = append(responses, p.later(protocol.SendMessageV2, sendHeader("t", 0, "UNIQ_KEY\x01"+id+"\x02"), []byte(id)))
					}
				}
				for _, response := range responses {
					p.want(p.await(response), protocol.Success)
				}
			})
		}
		senders.Wait()
		if got := slices.Sorted(slices.Values(e.logged())); !slices.Equal(got, want) {
			t.Errorf("stored %q", got)
		}
	})
}

func TestDeduplicateComparesIDTopicAndBody(t *testing.T) {
	fixture.Slow(t)
	restartAndCrash(t, func(t *testing.T, crash bool) {
		const id = "UNIQ_KEY\x01id\x02"
		e := start(t, t.TempDir(), deduplicating)
		first := e.mustSend("t", 0, id, "a")
		e = e.again(t, crash, deduplicating)
		if again := e.mustSend("t", 1, id, "a"); again != first {
			t.Errorf("the repeat got %+v, want %+v", again, first)
		}
		e.mustSend("t", 0, id, "b")
		e.mustSend("u", 0, id, "a")
		e.mustSend("t", 0, "", "no id")
		e.mustSend("t", 0, "", "no id")
		var r protocol.SendMessageResponse
		e.decode(e.sendBatch("t", 0, batchBody(t, withID("x", "x"), withID("id", "a"), withID("x", "x"), withID("y", "y"))), &r)
		if ids := strings.Split(r.MsgID, ","); len(ids) != 4 || ids[1] != first.MsgID || ids[2] != ids[0] || ids[3] == ids[0] {
			t.Errorf("a batch with repeats got the ids %q; the first send got %s", ids, first.MsgID)
		}
		e.wantLogged("a", "b", "a", "no id", "no id", "x", "y")
		if totals := e.broker.Totals(); totals.Repeated != 3 || totals.Stored != 6 {
			t.Errorf("since the restart: %+v", totals)
		}
	})
}

func TestDeduplicateKeepsWhatClientsSendAgainOnPurpose(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const id = "UNIQ_KEY\x01id\x02"
		e := start(t, t.TempDir(), deduplicating)
		e.createGroup("g")
		e.mustSend("t", 0, id, "a")
		e.mustSend("t", 0, id+"DELAY\x0118\x02", "a")
		for range 2 {
			e.mustSend("t", 0, id+"DELAY\x0118\x02REAL_TOPIC\x01t\x02", "a")
			e.mustSend("t", 0, id+"TRAN_MSG\x01true\x02PGROUP\x01p\x02", "a")
			e.mustSend("%RETRY%g", 0, id, "a")
		}
		if n := len(e.logged()); n != 8 {
			t.Errorf("%d of 8 messages are stored", n)
		}
		e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "t"}, nil)
		e.mustSend("t", 0, id, "a")
		e.wantMax("t", 0, 1)
	})
}

func TestWithoutDeduplicateASendGetsNoMarkAndNoFile(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		for range 2 {
			if _, repeated := e.sendNumbered(sendHeader("t", 0, "UNIQ_KEY\x01id\x02"), []byte("a")); repeated != "" {
				t.Errorf("the response has %s=%s", protocol.FieldRepeated, repeated)
			}
		}
		e.wantMax("t", 0, 2)
		got := e.pullAll("t", 0, 0)
		e.stop()
		if _, saved := configFiles(t, e.dir)["landing.json"]; saved || property(&got[0], cargo.PropertyMark) != "" {
			t.Errorf("file saved: %t; properties %q", saved, got[0].Properties)
		}
	})
}

func TestCopiesOfAMessageDoNotKeepItsMark(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.sendNumbered(numberedHeader(0, "", "slot/0", false), []byte("now"))
		e.sendNumbered(numberedHeader(0, "DELAY\x011\x02", "slot/1", false), []byte("delayed"))
		time.Sleep(2 * time.Second)
		e.awaitMax("t", 0, 2)
		e.mustSend("t", 0, string(e.pullAll("t", 0, 0)[0].Properties), "republished")
		e.wantMax("t", 0, 3)
		for i, m := range e.pullAll("t", 0, 0) {
			kinds := ""
			for _, value := range strings.Split(string(m.Properties), cargo.PropertyMark+"\x01")[1:] {
				kinds += value[:1]
			}
			if want := []string{"p", "s", ""}[i]; kinds != want { // the producer's mark, the level's, and none
				t.Errorf("%q has the properties %q", m.Body, m.Properties)
			}
		}
	})
}

func TestPutMarkedCompletesARequestAndRejectsAnotherWithItsKey(t *testing.T) {
	restartAndCrash(t, func(t *testing.T, crash bool) {
		e := start(t, t.TempDir(), nil)
		put := func(n int, fingerprint int64) ([]PutResult, error) {
			var messages []message.Message
			var marks []landing.Mark
			for i := range n {
				messages = append(messages, message.Message{QueueID: -1, Body: []byte(strconv.Itoa(i))})
				marks = append(marks, landing.Mark{Kind: landing.Key, Cursor: landing.Name("test", "k"), Sequence: int64(i), Fingerprint: fingerprint})
			}
			return e.broker.PutMarked(t.Context(), "t", netip.AddrPort{}, messages, marks)
		}
		first, err := put(2, 1)
		if err != nil {
			t.Fatal(err)
		}
		e = e.again(t, crash, nil)
		first[0].Repeated, first[1].Repeated = true, true
		if again, err := put(3, 1); err != nil || !slices.Equal(again[:2], first) || again[2].Repeated {
			t.Errorf("the retry got %+v, %v; the first attempt %+v", again, err, first)
		}
		if _, err := put(3, 2); !errors.Is(err, landing.ErrConflict) {
			t.Errorf("another request with the key got %v", err)
		}
		e.wantLogged("0", "1", "2")
	})
}

func TestARepeatWhoseRecordIsDeletedIsStillARepeat(t *testing.T) {
	simulate(t, func(t *testing.T) {
		small := func(_ *Options, o *spool.Options) { o.SegmentBytes, o.MaxAge = 64<<10, time.Minute }
		e := start(t, t.TempDir(), small)
		e.sendNumbered(numberedHeader(0, "", "slot/0", false), []byte("first"))
		for range 5 {
			e.mustSend("t", 0, "", string(filled(40<<10, "x")))
		}
		synctest.Sleep(5 * time.Minute)
		if slices.Contains(e.logged(), "first") {
			t.Fatal("retention has kept the record")
		}
		e = e.again(t, true, small)
		if r, repeated := e.sendNumbered(numberedHeader(0, "", "slot/0", false), []byte("first")); repeated != "1" || r.QueueOffset != -1 {
			t.Errorf("%+v with %q repeats", r, repeated)
		}
	})
}

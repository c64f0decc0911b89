package spool

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// putLight stores a message that is in light queues as well.
func putLight(t *testing.T, s *Spool, body string, names ...string) error {
	t.Helper()
	m := msg(body)
	m.Properties = message.AppendProperty([]byte("TAGS\x01a\x02INNER_MULTI_QUEUE_OFFSET\x0199\x02"), message.PropertyInnerMultiDispatch, strings.Join(names, ","))
	var also []*Queue
	for _, name := range names {
		also = append(also, s.Queue(name, 0))
	}
	var b Batch
	if _, err := b.AddLight(s.Queue("TopicTest", 3), m, also); err != nil {
		t.Fatal(err)
	}
	if err := s.Append(&b); err != nil {
		return err
	}
	return s.WaitDurable(t.Context(), b.End())
}

// bodiesOf reads a whole queue; each message says where it is.
func bodiesOf(t *testing.T, s *Spool, topic string, id int32) string {
	t.Helper()
	q := s.Queue(topic, id)
	var recs Records
	defer recs.Release()
	s.Read(q, 0, Limit{Messages: 100}, nil, &recs)
	var bodies []string
	recs.Each(func(rec []byte) bool {
		v, err := message.ViewOf(rec)
		if err != nil || !consumequeue.IsRecordOf(&v, q, int64(len(bodies))) {
			t.Errorf("message %d of %s is not there: %v, %q", len(bodies), topic, err, v.Properties())
		}
		bodies = append(bodies, string(v.Body()))
		return true
	})
	return fmt.Sprint(bodies)
}

// A message is in all queues that it names, in the order of its storing, also when a
// power cut came before any of their units was on disk, and when a write failed before.
func TestLightQueues(t *testing.T) {
	s, ffs, o := faultStore(t, nil)
	if err := putLight(t, s, "one", "%LMQ%a", "%LMQ%b"); err != nil {
		t.Fatal(err)
	}
	ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Write && strings.Contains(op.Name, "commitlog") {
			return &faultfs.Fault{Err: syscall.EIO, Written: op.Len / 2}
		}
		return nil
	})
	if err := putLight(t, s, "refused", "%LMQ%a"); err == nil {
		t.Error("stored on a disk that fails")
	}
	ffs.SetHook(nil)
	s.log.ProbeDisk()
	put(t, s, s.Queue("TopicTest", 3), "two")
	if err := putLight(t, s, "three", "%LMQ%a"); err != nil {
		t.Fatal(err)
	}
	check := func(s *Spool, what, a, b, own string) {
		t.Helper()
		for name, want := range map[string]string{"%LMQ%a": a, "%LMQ%b": b} {
			if got := bodiesOf(t, s, name, 0); got != want {
				t.Errorf("%s: %s has %s, want %s", what, name, got, want)
			}
		}
		if got := bodiesOf(t, s, "TopicTest", 3); got != own {
			t.Errorf("%s: the topic has %s, want %s", what, got, own)
		}
		if n := s.LightQueues(); n != 2 {
			t.Errorf("%s: %d light queues", what, n)
		}
	}
	cut := cutPower(t, ffs, o, 1)
	drain(t, s)
	check(s, "running", "[one three]", "[one]", "[one two three]")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = mustOpen(t, cut)
	defer s.Close()
	check(s, "after a power cut", "[one three]", "[one]", "[one two three]")
	if err := putLight(t, s, "four", "%LMQ%b", "%LMQ%a"); err != nil {
		t.Fatal(err)
	}
	drain(t, s)
	check(s, "going on", "[one three four]", "[one four]", "[one two three four]")
}

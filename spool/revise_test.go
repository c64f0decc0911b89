package spool

import (
	"slices"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
)

func TestRevisedRecordsKeepTheirNeighboursWholeThroughAPowerCut(t *testing.T) {
	s, ffs, o := faultStore(t, nil)
	q, light := s.Queue("TopicTest", 3), s.Queue("%LMQ%a", 0)
	var b Batch
	for _, body := range []string{"before", "grown", "light", "shrunk", "after"} {
		m := msg(body)
		var err error
		if body == "light" || body == "after" {
			m.SetProperty(message.PropertyInnerMultiDispatch, light.Topic())
			_, err = b.AddLight(q, m, []*Queue{light})
		} else {
			_, err = b.Add(q, m)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	extra, size := message.AppendProperty(nil, "name", "value"), b.Size()
	b.Revise(1, 4, len(extra), func(i int, m *message.Message, room int) bool {
		m.Properties = slices.Concat(extra, m.Properties)
		return i != 2 && room == len(extra)
	})
	b.Revise(3, 4, 0, func(_ int, m *message.Message, _ int) bool {
		m.Properties = m.Properties[len(extra):]
		return true
	})
	if b.Size() != size+len(extra) {
		t.Errorf("the batch has grown by %d bytes, want %d", b.Size()-size, len(extra))
	}
	if err := s.Append(&b); err != nil {
		t.Fatal(err)
	}
	if err := s.WaitDurable(t.Context(), b.End()); err != nil {
		t.Fatal(err)
	}
	cut := cutPower(t, ffs, o, 1)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	recovered := mustOpen(t, cut)
	defer func() { _ = recovered.Close() }()
	own, lights := bodiesOf(t, recovered, q.Topic(), q.ID()), bodiesOf(t, recovered, light.Topic(), 0)
	if own != "[before grown light shrunk after]" || lights != "[light after]" {
		t.Errorf("the queue has %s, and the light queue %s", own, lights)
	}
}

package ingest

import (
	"context"
	"net/netip"
	"slices"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/protocol/message"
)

// A markingEngine is an Engine that stores marks. Other engines ignore them.
type markingEngine interface {
	PutMarked(ctx context.Context, topic string, from netip.AddrPort, messages []message.Message, marks []landing.Mark) ([]broker.PutResult, error)
	Position(cursor landing.ID) (sequence, fingerprint int64, ok bool)
	ForgetPosition(cursor landing.ID)
}

// appendMarks appends the mark of each message, unless none has one.
func appendMarks(dst []landing.Mark, messages []Message) []landing.Mark {
	if slices.ContainsFunc(messages, func(m Message) bool { return m.Mark.Kind != 0 }) {
		for i := range messages {
			dst = append(dst, messages[i].Mark)
		}
	}
	return dst
}

func (d *Door) store(ctx context.Context, topic string, from netip.AddrPort, t *draft) ([]Stored, error) {
	if engine, ok := d.o.Engine.(markingEngine); ok && len(t.marks) > 0 {
		return engine.PutMarked(ctx, topic, from, t.messages, t.marks)
	}
	return d.o.Engine.Put(ctx, topic, from, t.messages)
}

// Position returns the numbers of the last stored message with a landing.Position cursor. That message may not be flushed yet.
func (d *Door) Position(cursor landing.ID) (sequence, fingerprint int64, ok bool) {
	if engine, ok := d.o.Engine.(markingEngine); ok {
		return engine.Position(cursor)
	}
	return 0, 0, false
}

// Forget drops a landing.Position cursor that is no longer needed. It can return after a crash.
func (d *Door) Forget(cursor landing.ID) {
	if engine, ok := d.o.Engine.(markingEngine); ok {
		engine.ForgetPosition(cursor)
	}
}

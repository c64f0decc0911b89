package mqttstate

import (
	"encoding/binary"
	"iter"
	"time"
)

// maxCopied is the longest byte slice that an encoder copies. It refers to longer ones.
const maxCopied = 128

// An encoder builds the body of a frame.
type encoder struct {
	epoch       time.Time // times are written relative to it
	buf         []byte
	shared      []sharedBytes
	sharedBytes int
}

// sharedBytes belong into the body before buf[at].
type sharedBytes struct {
	at   int
	data []byte
}

func (e *encoder) size() int { return len(e.buf) + e.sharedBytes }

// parts yields the body in pieces.
func (e *encoder) parts() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		from := 0
		for _, s := range e.shared {
			if !yield(e.buf[from:s.at]) || !yield(s.data) {
				return
			}
			from = s.at
		}
		yield(e.buf[from:])
	}
}

// reset empties the body and drops its references.
func (e *encoder) reset() { *e = encoder{epoch: e.epoch} }

// extend appends the body of another encoder.
func (e *encoder) extend(other *encoder) {
	for _, s := range other.shared {
		e.shared = append(e.shared, sharedBytes{len(e.buf) + s.at, s.data})
	}
	e.buf, e.sharedBytes = append(e.buf, other.buf...), e.sharedBytes+other.sharedBytes
}

func (e *encoder) add(c *change) {
	e.uint(uint64(c.kind), c.session)
	switch c.kind {
	case kindMark, kindPeer:
		e.string(c.text)
	case kindFeed:
		e.string(c.name, c.text)
	case kindMessage:
		e.uint(c.messageID)
		e.message(c.message)
	case kindCreate:
		e.string(c.name, c.text)
		e.uint(uint64(c.expiry))
	case kindDelete:
	case kindPresence:
		e.uint(uint64(c.expiry))
		e.time(c.left)
	case kindWill:
		e.uint(idOf(c.will.Message), uint64(c.will.Delay), uint64(c.will.QoS), bit(c.will.Retain))
	case kindSubscribe:
		e.string(c.subscription.Filter)
		e.uint(uint64(c.subscription.Options), uint64(c.subscription.Identifier))
	case kindUnsubscribe:
		e.string(c.name)
	case kindEnqueue:
		e.delivery(&c.delivery)
	case kindSent:
		e.uint(uint64(c.delivery.ID), uint64(c.delivery.PacketID))
	case kindReleased, kindDone:
		e.uint(uint64(c.delivery.ID))
	case kindReceipt:
		e.uint(uint64(c.packetID))
		e.receipt(&c.receipt)
	case kindEndReceive:
		e.uint(uint64(c.packetID))
	}
}

func (e *encoder) message(m *Message) {
	e.string(m.Name, m.Topic)
	e.bytes(m.Payload)
	e.bytes(m.Properties)
	e.time(m.Expires)
}

func (e *encoder) delivery(d *Delivery) {
	e.uint(uint64(d.ID), idOf(d.Message), uint64(d.PacketID), uint64(d.QoS), bit(d.Retain), bit(d.Released), uint64(len(d.SubscriptionIDs)))
	for _, id := range d.SubscriptionIDs {
		e.uint(uint64(id))
	}
}

func (e *encoder) receipt(r *Receipt) {
	e.string(r.MessageID, r.Awaits.Topic)
	e.uint(uint64(r.Stage), uint64(r.Checksum), uint64(r.logOffset), uint64(r.Awaits.QueueID), uint64(r.Awaits.QueueOffset))
}

func (e *encoder) uint(values ...uint64) {
	for _, v := range values {
		e.buf = binary.AppendUvarint(e.buf, v)
	}
}

func (e *encoder) string(values ...string) {
	for _, v := range values {
		e.uint(uint64(len(v)))
		e.buf = append(e.buf, v...)
	}
}

func (e *encoder) bytes(data []byte) {
	if e.uint(uint64(len(data))); len(data) <= maxCopied {
		e.buf = append(e.buf, data...)
		return
	}
	e.shared = append(e.shared, sharedBytes{len(e.buf), data})
	e.sharedBytes += len(data)
}

func (e *encoder) time(t time.Time) {
	if e.uint(bit(!t.IsZero())); !t.IsZero() {
		e.uint(uint64(t.Sub(e.epoch)))
	}
}

func idOf(m *Message) uint64 {
	if m == nil {
		return 0
	}
	return m.id
}

func bit(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

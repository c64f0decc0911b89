package broker

import (
	"bytes"
	"context"
	"encoding/binary"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/spool"
)

// Idempotent produce. A message can have two marks: one from its sender or input, and one from its id if
// Options.Deduplicate is set. If either cursor has passed it, it is a repeat: it is not staged, and its
// result comes from the first record. Package landing keeps the cursors.

// sidecarWindow is the least number of keys, and of producers, that the window of a sidecar holds.
const sidecarWindow = 50_000

func (o *Options) window() int {
	if o.ForwardDelayed {
		return sidecarWindow
	}
	return landing.DefaultWindow
}

// errRepeatInFlight ends the wait for an earlier request with the same cursor.
var errRepeatInFlight = errcode.Unknown(protocol.SystemError, "an earlier copy of the request is still being stored")

// repeats are the repeated messages of a staging's requests.
type repeats struct {
	marks   []landing.Mark // that showed them
	indexes []int          // of each in its request
}

func (r *repeats) len() int { return len(r.marks) }

func (r *repeats) truncate(n int) { r.marks, r.indexes = r.marks[:n], r.indexes[:n] }

// sequenceMark returns the mark of the first message of a remoting send, or the zero Mark if the send has no numbers.
func (s *staging) sequenceMark(req *protocol.Command, h *protocol.SendMessageRequest) (landing.Mark, error) {
	if len(h.Sequence) == 0 {
		return landing.Mark{}, nil
	}
	const maxSlot = 64
	slot, number, _ := bytes.Cut(h.Sequence, []byte("/"))
	first, err := strconv.ParseUint(string(number), 10, 62)
	if err != nil || len(slot) == 0 || len(slot) > maxSlot {
		return landing.Mark{}, protocol.Errorf(protocol.InvalidParameter, "%s is %.80q; want SLOT/NUMBER, with a slot of 1 to %d bytes",
			protocol.FieldSequence, h.Sequence, maxSlot)
	}
	var request [24]byte
	binary.BigEndian.PutUint64(request[:], first)
	binary.BigEndian.PutUint64(request[8:], uint64(len(req.Body)))
	binary.BigEndian.PutUint64(request[16:], xxhash.Sum64(h.Topic))
	user, _ := req.Fields.Get(signature.AccessKey)
	return landing.Mark{
		Kind: landing.Producer, Cursor: s.slotCursor(user, slot), Sequence: int64(first), Fingerprint: int64(xxhash.Sum64(request[:])),
	}, nil
}

// slotCursor returns the cursor of a user's slot. It caches the hash, which is slow without SHA instructions.
func (s *staging) slotCursor(user, slot []byte) landing.ID {
	const maxCached, maxKey = 512, 128
	key := append(append(append(make([]byte, 0, maxKey), slot...), '/'), user...) // a slot has no slash
	id, cached := s.slots[string(key)]
	if cached {
		return id
	}
	if s.slots == nil || len(s.slots) >= maxCached {
		s.slots = map[string]landing.ID{}
	}
	id = landing.Name("slot", user, slot)
	if len(key) <= maxKey {
		s.slots[string(key)] = id
	}
	return id
}

// idMark returns the mark by which Options.Deduplicate recognizes m, or the zero Mark.
//
// It leaves out the messages whose id and body a client uses again for another purpose: a transaction may
// follow its own rollback, and a consumer retries a message by sending it again with a delay or to a retry topic.
func (s *staging) idMark(m *message.Message, t *traits, o *stageOptions) landing.Mark {
	fromProducer := (o.kind == newMessage || o.kind == batchEntry) && len(o.extra) == 0 && o.marks[0].Kind != landing.Position
	if !fromProducer || t.keys.Unique == nil || t.half || t.delayed && t.diverted || isGroupTopic(m.Topic) {
		return landing.Mark{}
	}
	var content [17]byte
	binary.BigEndian.PutUint64(content[:], xxhash.Sum64(m.Body))
	binary.BigEndian.PutUint64(content[8:], uint64(s.spool.DeletedBefore(m.Topic))) // a new topic of that name has no repeats
	if t.delayed {
		content[16] = 1
	}
	return landing.Mark{Kind: landing.Key, Cursor: landing.Name("id", []byte(m.Topic), t.keys.Unique, content[:])}
}

// checkRepeat claims the cursors of the current message's marks, and notes it if it is a repeat.
func (s *staging) checkRepeat(marks *[2]landing.Mark) (repeated bool, err error) {
	for _, m := range marks {
		if m.Kind == 0 {
			continue
		}
		if repeated, err = s.claims.Repeated(m); repeated {
			s.repeats.marks, s.repeats.indexes = append(s.repeats.marks, m), append(s.repeats.indexes, s.index)
		}
		if repeated || err != nil {
			break
		}
	}
	return repeated, err
}

// withoutMark returns props without the mark of the record that they were copied from. That of an edge stays.
func (s *staging) withoutMark(props []byte) []byte {
	s.unmarked = message.AppendPropertiesIf(s.unmarked[:0], props, func(name []byte) bool { return string(name) != cargo.PropertyMark })
	if last, _ := message.Property(props, cargo.PropertyMark); !landing.IsInputMark(last) {
		s.unmarked = message.AppendProperty(s.unmarked, cargo.PropertyMark, string(last))
	}
	return s.unmarked
}

// settle moves the claimed cursors after an append.
func (s *staging) settle() {
	send := 0 // the records come in rising order of their sends
	s.claims.Settle(&s.batch, func(record int) bool {
		for record >= s.sends[send].First+s.sends[send].Count {
			send++
		}
		return s.sends[send].Err == nil
	})
}

// repeatedSend returns the outcome of a request that has only repeats.
func (p *producePath) repeatedSend(topic string) Send {
	send := Send{Topic: topic, Wanted: protocol.LevelFlushed}
	if p.gate != nil {
		level, patience := p.gate.Level(topic)
		send.Wanted, send.Patience = max(send.Wanted, level), patience
	}
	return send
}

// A place is where a message of a request is stored. Its numbers are -1 if it is a repeat whose record is gone.
type place struct {
	queue            *spool.Queue // of the record; nil if that is gone
	offset, physical int64
	repeated         bool
	// Only for a repeat:
	queueID    int32  // in the topic that the producer named
	properties []byte // those that a response is made of
}

// places yields the places of the messages of a request, whose repeats are s.repeats[from:to] and
// whose other messages are in send. It finds a repeat only if that is committed.
func (s *staging) places(send *Send, from, to int) iter.Seq[place] {
	return func(yield func(place) bool) {
		repeated, indexes := s.findRepeats(from, to), s.repeats.indexes[from:to]
		for i, record := 0, send.First; i < send.Count+to-from; i++ {
			var p place
			if len(indexes) > 0 && indexes[0] == i {
				p, repeated, indexes = repeated[0], repeated[1:], indexes[1:]
			} else {
				stored := s.batch.Result(record)
				p.queue, _ = s.batch.Record(record)
				p.offset, p.physical = stored.QueueOffset, stored.PhysicalOffset
				record++
			}
			if !yield(p) {
				return
			}
		}
	}
}

func (s *staging) findRepeats(from, to int) []place {
	if from == to {
		return nil
	}
	places := slices.Repeat([]place{{offset: -1, physical: -1, queueID: -1, repeated: true}}, to-from)
	s.cursors.Find(s.repeats.marks[from:to], func(i int, v *message.View) { places[i] = s.placeOf(v) })
	return places
}

func (p *producePath) placeOf(v *message.View) place {
	found := place{
		queue: p.spool.LookupQueue(v.Topic(), v.QueueID()), offset: v.QueueOffset(), physical: v.PhysicalOffset(), repeated: true, queueID: v.QueueID(),
		properties: message.AppendPropertiesIf(nil, v.Properties(), func(name []byte) bool {
			return slices.Contains([]string{message.PropertyUniqueKey, message.PropertyTimerOutMillis}, string(name))
		}),
	}
	if text, ok := message.Property(v.Properties(), message.PropertyRealQueueID); ok && topics.Internal(string(v.Topic())) {
		id, _ := strconv.ParseInt(string(text), 10, 32)
		found.queueID = int32(id)
	}
	return found
}

// waits reports whether the message is diverted, so that no upstream gets it before its time.
func (p *place) waits() bool { return p.queue != nil && topics.Internal(p.queue.Topic()) }

// confirm waits until an upstream has the message, and reports whether it has.
func (p *producePath) confirm(ctx context.Context, at *place, deadline time.Time) bool {
	return at.queue != nil && p.gate.Confirm(ctx, at.queue, at.offset, at.offset+1, deadline)
}

// Position returns where an input is in its source, as the last stored message with that landing.Position cursor says.
func (b *Broker) Position(cursor landing.ID) (sequence, fingerprint int64, ok bool) {
	return b.landed.Position(cursor)
}

// ForgetPosition drops a landing.Position cursor that is no longer needed.
func (b *Broker) ForgetPosition(cursor landing.ID) { b.landed.Forget(cursor) }

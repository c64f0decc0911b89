package keyorder

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
)

// maxExactTopics bounds the writes that new keys cause. In a larger table, the next new key of a
// topic claims all its free slots at once.
const maxExactTopics = 64

// A slotSet has one bit for each of the 256 slots into which keys are hashed.
type slotSet [32]byte

var allSlots = slotSet(bytes.Repeat([]byte{0xff}, len(slotSet{})))

// slotOf is independent of message.QueueOf, so the keys of any slot spread over all queues.
func slotOf(key []byte) uint8 { return uint8(crc32.ChecksumIEEE(key) >> 24) }

func (s *slotSet) has(slot uint8) bool { return s[slot/8]&(1<<(slot%8)) != 0 }
func (s *slotSet) add(slot uint8)      { s[slot/8] |= 1 << (slot % 8) }

// MarshalText writes the set in hexadecimal.
func (s slotSet) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, s[:]), nil }

// UnmarshalText is the inverse of MarshalText.
func (s *slotSet) UnmarshalText(text []byte) error {
	if len(text) != hex.EncodedLen(len(s)) {
		return fmt.Errorf("key slots have %d digits, want %d", len(text), hex.EncodedLen(len(s)))
	}
	_, err := hex.Decode(s[:], text)
	return err
}

// A keyGroup holds the slots that were first used while the topic had a given queue count. Their
// keys are hashed over that count from then on. The first group that has a slot decides.
type keyGroup struct {
	Queues int32   `json:"queues"`
	Slots  slotSet `json:"slots"`
}

// modulus returns the queue count over which a slot's keys are hashed, or 0 for an unused slot.
func (r *row) modulus(slot uint8) int32 {
	for i := 0; r != nil && i < len(r.Keys); i++ {
		if r.Keys[i].Slots.has(slot) {
			return r.Keys[i].Queues
		}
	}
	return 0
}

// Assign sets ids[i] to the queue of keys[i] in an existing topic. A key keeps its queue while that
// queue exists. Assign waits for the disk only at a slot's first use and after a change of the
// queue count, and otherwise does not allocate. It does not wait for a missing slave.
func (t *Table) Assign(topic string, keys [][]byte, ids []int32) {
	if t.lookUp(topic, keys, ids) {
		return
	}
	exact := t.rows.View().Len() <= maxExactTopics
	claim := t.editRows(func(topic string, r *row) bool { return t.claim(topic, r, keys, exact) }, topic)
	if err := t.rows.ChangeUnlessSuspended(0, claim); err != nil {
		// The send decides whether the disk is usable. A later change of the count may move these
		// keys, and its barrier then keeps their order.
		t.o.Logger.Debug("cannot save the queues of new ordering keys; using the current queue count", "topic", topic, "err", err)
	}
	t.lookUp(topic, keys, ids)
}

// lookUp fills ids and reports whether the durable state covers all keys.
func (t *Table) lookUp(topic string, keys [][]byte, ids []int32) bool {
	r := t.rows.View().Get(topic) // before the count: a slot is claimed only after its count is visible
	queues := t.writeQueues(topic)
	covered := r != nil && r.Queues == queues
	for i, key := range keys {
		modulus := r.modulus(slotOf(key))
		if ids[i] = message.QueueOf(key, int(modulus)); modulus == 0 || ids[i] >= queues {
			ids[i] = message.QueueOf(key, int(queues))
		}
		covered = covered && modulus != 0
	}
	return covered || queues == 0
}

// claim gives the unused slots of keys the current queue count, and reports whether r changed.
func (t *Table) claim(topic string, r *row, keys [][]byte, exact bool) (changed bool) {
	queues := t.writeQueues(topic)
	if r.Queues != queues {
		smaller := min(r.Queues, queues)
		if slices.ContainsFunc(r.Keys, func(g keyGroup) bool { return g.Queues > smaller }) {
			t.addBarrier(topic, r) // keys of removed or restored queues move now
		}
		r.Queues, changed = queues, true
	}
	var fresh slotSet
	for _, key := range keys {
		if slot := slotOf(key); r.modulus(slot) == 0 {
			fresh.add(slot)
		}
	}
	if fresh == (slotSet{}) {
		return changed
	}
	if !exact {
		fresh = allSlots
	}
	r.Keys = slices.Clone(r.Keys)
	if len(r.Keys) == 0 || r.Keys[len(r.Keys)-1].Queues != queues {
		r.Keys = append(r.Keys, keyGroup{Queues: queues})
	}
	last := &r.Keys[len(r.Keys)-1].Slots
	for i := range last {
		last[i] |= fresh[i]
	}
	return true
}

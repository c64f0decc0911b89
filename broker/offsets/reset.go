package offsets

import (
	"math"
	"math/rand/v2"
)

// Reset sets the offset that group will read next in a queue of topic, as an operator
// asks. It waits there until a member reads from it (Redirect): what members commit
// before is of their old place. Save makes it durable.
func (t *Table) Reset(topic, group string, queue int32, offset int64) error {
	return t.move(Committer{}, topic, group, queue, offset, true)
}

// numberReset gives the reset of a queue a random number, which no member knows from another run of the broker.
func (p *progress) numberReset(queue int32) {
	p.setOrigin(queue, queueOrigin{reset: NoReset + 1 + rand.Int64N(math.MaxInt64-NoReset)})
}

// wait notes that a queue's offset waits for the group.
func (t *Table) wait(p *progress, queue int32) {
	if p.resets == nil {
		p.resets = map[int32]bool{}
	}
	p.resets[queue] = true
	t.resets.Add(1)
}

// ResetWaits says whether an offset waits for the group to read from it.
func (t *Table) ResetWaits(topic, group string, queue int32) bool {
	if t.resets.Load() == 0 {
		return false
	}
	s := t.shard(topic)
	s.mu.RLock()
	defer s.mu.RUnlock()
	p := s.offsets[key{topic, group}]
	return p != nil && p.resets[queue]
}

// Redirect returns the offset that waits for the group when a member is about to read from
// another one: the caller tells it to go on from there. That may not reach the member, so
// the offset waits until one reads from it.
func (t *Table) Redirect(topic, group string, queue int32, from int64) (to int64, elsewhere bool) {
	if !t.ResetWaits(topic, group, queue) {
		return 0, false
	}
	s := t.shard(topic)
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.offsets[key{topic, group}]
	if p == nil || !p.resets[queue] {
		return 0, false
	}
	if to = p.queues[queue]; to != from {
		return to, true
	}
	t.reach(s, p, queue)
	t.SaveSoon() // or a crash would repeat the reset
	return to, false
}

// reach ends the wait of a queue's offset, if it does: the group knows of it.
func (t *Table) reach(s *shard, p *progress, queue int32) {
	if p.resets[queue] {
		delete(p.resets, queue)
		t.resets.Add(-1)
		s.touch(p)
	}
}

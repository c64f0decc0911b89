package offsets

// A Committer says who commits, so that a late commit can be ignored. The zero value may set any offset.
type Committer struct {
	// ForwardOnly says that the committer has not moved back, so a higher offset is another member's progress.
	ForwardOnly bool
	// Member, if not 0, identifies a member that cannot say so. It lowers no offset that another Member has committed.
	Member uint64
	// Reset is the result of LastReset that the committer knows, or 0.
	Reset int64
}

// NoReset is the result of LastReset for a queue that has not been reset.
const NoReset = 1

// A queueOrigin says where the offset of a queue comes from. It is not saved.
type queueOrigin struct {
	member uint64 // Committer.Member of the last commit
	reset  int64  // the number of the last reset, or 0
}

// MissedReset reports whether a member that knows one result of LastReset has not heard of a later reset.
func MissedReset(known, last int64) bool { return known != 0 && last > NoReset && known != last }

// LastReset returns a number that changes with each Reset of a queue. It is NoReset if none was made or pending
// since Open, and in a slave's table.
func (t *Table) LastReset(topic, group string, queue int32) int64 {
	s := t.shard(topic)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if p := s.offsets[key{topic, group}]; p != nil && t.overlay == nil {
		return max(p.origins[queue].reset, NoReset)
	}
	return NoReset
}

// late reports whether a commit is older than the offset that the queue has.
func (p *progress) late(by Committer, queue int32, offset int64) bool {
	origin := p.origins[queue]
	overtaken := by.ForwardOnly || by.Member != 0 && origin.member != 0 && by.Member != origin.member
	return p.resets[queue] || MissedReset(by.Reset, origin.reset) || overtaken && offset < p.queues[queue]
}

func (p *progress) setOrigin(queue int32, origin queueOrigin) {
	if p.origins[queue] == origin {
		return
	}
	if p.origins == nil {
		p.origins = map[int32]queueOrigin{}
	}
	p.origins[queue] = origin
}

// setMember records which Committer.Member has set the offset of a queue.
func (p *progress) setMember(queue int32, member uint64) {
	p.setOrigin(queue, queueOrigin{member, p.origins[queue].reset})
}

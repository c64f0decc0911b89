package http

import "maps"

// A memory is what the driver keeps between the batches of a source. The source's State guards it.
type memory struct {
	epoch      string
	remainders []*remainder  // by rising offset
	unanswered []*unanswered // see lookUp
	found      fingerprints  // of the messages that a lookup has found
	// unauthorized means that the first message has just got 401, which pauses all logins.
	unauthorized bool
}

// memory returns that of the batch's source, without what concerns messages that the source has passed.
func (p *publisher) memory() *memory {
	if p.loaded != nil {
		return p.loaded
	}
	known, _ := p.d.memories.LoadAndDelete(p.t.Source)
	m, _ := known.(*memory)
	if m == nil || m.epoch != p.t.State.Epoch {
		m = &memory{epoch: p.t.State.Epoch}
	}
	first := p.t.Messages[0].QueueOffset
	for len(m.remainders) > 0 && m.remainders[0].offset < first {
		m.remainders = m.remainders[1:]
	}
	maps.DeleteFunc(m.found, func(offset, _ int64) bool { return offset < first })
	p.loaded = m
	return m
}

// Close implements forward.Publisher.
func (p *publisher) Close() {
	if p.weight > 0 {
		p.history().sending.Release(p.weight)
	}
	if m := p.loaded; m != nil && (len(m.remainders)+len(m.unanswered)+len(m.found) > 0 || m.unauthorized) {
		p.d.memories.Store(p.t.Source, m)
	}
}

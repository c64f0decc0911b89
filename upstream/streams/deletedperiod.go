package streams

import "time"

// A DeletedPeriod sums up the gaps with the cause StoreFull since ResetDeletedPeriod. It is saved with them, and
// outlasts their records.
type DeletedPeriod struct {
	Messages   int64     `json:"messages"`
	StoredFrom time.Time `json:"stored_from,omitzero"` // the earliest; zero if a gap does not say
}

func (p *DeletedPeriod) add(g *Gap) {
	if p.Messages == 0 || g.StoredFrom.Before(p.StoredFrom) {
		p.StoredFrom = g.StoredFrom
	}
	p.Messages += g.Count
}

// DeletedPeriod returns the current sum. It does not wait for the disk.
func (t *Table) DeletedPeriod() DeletedPeriod { return t.ledger.read().Deleted }

// ResetDeletedPeriod durably begins a new sum.
func (t *Table) ResetDeletedPeriod() error {
	t.work.Lock()
	defer t.work.Unlock()
	return t.ledger.write(func(b *book) { b.Deleted = DeletedPeriod{} })
}

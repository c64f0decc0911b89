package forward

import "cmp"

// A Keeper gives a Ledger outside a sidecar access to the messages and the disk. It is called concurrently.
type Keeper interface {
	// Fingerprint is LedgerOptions.Fingerprint.
	Fingerprint(source Source, offset int64) (int64, error)
	// KeepNotes and KeepRanges return when their argument is durable or cannot be saved. Forwarding
	// continues in that case, because it is what empties a full disk.
	KeepNotes([]Note)
	KeepRanges([]Range)
}

// NewLedger returns a ledger with a Table of its own, which continues from the state in o and is saved by o.Keeper.
func NewLedger(o LedgerOptions) *Ledger {
	o.Keeper = cmp.Or[Keeper](o.Keeper, noKeeper{})
	t := NewTable(func(changed Rows) error {
		var notes []Note
		for r := range changed.all() {
			if r.Note == nil {
				o.Keeper.KeepRanges(r.Ranges)
			} else {
				notes = append(notes, *r.Note)
			}
		}
		if len(notes) > 0 {
			o.Keeper.KeepNotes(notes)
		}
		return nil
	}, o.Logger)
	s := t.section(o.Upstream)
	s.ranges = append(s.ranges, o.Ranges...)
	for _, n := range o.Notes {
		s.load(n)
	}
	o.Notes, o.Fingerprint = nil, o.Keeper.Fingerprint
	return t.NewLedger(o)
}

type noKeeper struct{}

func (noKeeper) Fingerprint(Source, int64) (int64, error) { return 0, ErrGone }
func (noKeeper) KeepNotes([]Note)                         {}
func (noKeeper) KeepRanges([]Range)                       {}

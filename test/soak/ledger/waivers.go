package ledger

import (
	"slices"
	"time"
)

// A Waiver allows the delayed messages that wait at a site during some time to be early. A delay that outlasts a boot or
// a master is measured by two wall clocks, and is only as right as they are.
type Waiver struct {
	ledger      *Ledger
	site        string
	relays      bool
	from, until time.Time // until is zero while the waiver is open
}

// Waive opens a waiver for the messages from a site. If the site relays, those that it receives wait there too.
func (l *Ledger) Waive(site string, relays bool, from time.Time) *Waiver {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := &Waiver{ledger: l, site: site, relays: relays, from: from}
	l.waivers = append(l.waivers, w)
	return w
}

// Close leaves out the messages that are sent after a time.
func (w *Waiver) Close(until time.Time) {
	w.ledger.mu.Lock()
	defer w.ledger.mu.Unlock()
	w.until = until
}

// Withdraw makes the ledger judge the messages as if there had been no waiver.
func (w *Waiver) Withdraw() {
	w.ledger.mu.Lock()
	defer w.ledger.mu.Unlock()
	w.ledger.waivers = slices.DeleteFunc(w.ledger.waivers, func(other *Waiver) bool { return other == w })
}

func (e *entry) waivedBy(w *Waiver) bool {
	waits := e.From == w.site || w.relays && slices.Contains(e.To, w.site)
	return waits && e.due().After(w.from) && (w.until.IsZero() || e.Sent.Before(w.until))
}

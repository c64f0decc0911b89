package agent

import (
	"time"

	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// An outageWatch notices when an upstream is back whose outage has made a roll-out fail. The zero value watches nothing.
type outageWatch struct {
	due    <-chan time.Time // of the next probe
	pauses wake.Backoff
	down   map[string]bool // the subjects that had an outage at the last probe
}

// begin watches if a roll-out has failed because of an outage, and otherwise ends the watch.
func (w *outageWatch) begin(failure error) {
	*w = outageWatch{}
	if isOutage(failure) {
		w.due, w.pauses = time.After(0), wake.Backoff{Min: 10 * time.Second, Max: 15 * time.Minute}
	}
}

// ended takes the result of a probe. An outage that the first probe does not find was caused by the overlay, so it never ends.
func (w *outageWatch) ended(vitals reload.Vitals) bool {
	was := w.down
	w.due, w.down = nil, map[string]bool{}
	for name, err := range vitals {
		if isOutage(err) {
			w.down[name] = true
		} else if was[name] {
			return true
		}
	}
	if len(w.down) > 0 {
		w.due = time.After(w.pauses.Next())
	}
	return false
}

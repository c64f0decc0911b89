package status

import "fmt"

// Delayed counts the messages that wait in the sidecar for their due time.
type Delayed struct {
	Upstream int64 `json:"upstream"`           // not forwarded yet, because an upstream cannot delay messages
	Local    int64 `json:"local"`              // for local consumers only
	Unsorted int64 `json:"unsorted,omitempty"` // just stored, and not yet in either count
}

// addDelayed adds the timer's counts and the delayed messages of the dead-letter store.
func (r *Report) addDelayed(timer Delayed) {
	r.Delayed = timer
	for _, u := range r.DeadLetters.Upstreams {
		r.Delayed.Upstream += int64(u.Delayed)
	}
}

func (v *View) delayed(d Delayed) {
	if d.Upstream+d.Local > 0 {
		fmt.Fprintf(&v.out, "Delayed  %d to be forwarded when due, %d for local consumers only\n", d.Upstream, d.Local)
	}
}

func (s series) delayed(d Delayed) {
	const help = "Messages that wait for their due time: to be forwarded (upstream), or for local consumers only (local)."
	s.with("for", "upstream").Count("delayed_messages", d.Upstream, help)
	s.with("for", "local").Count("delayed_messages", d.Local, help)
}

package status

import (
	"fmt"

	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/lanes"
)

// mostProblems keeps ten thousand lanes with one trouble from filling a screen.
const mostProblems = 12

// judge gives a report that has its figures a verdict and the list of problems.
func (r *Report) judge(stuck, refusing error) {
	r.Status, r.Problems = OK, []string{}
	if stuck != nil {
		r.Status, r.Problems = Stuck, []string{stuck.Error()}
	} else if refusing != nil {
		r.Status, r.Problems = Refusing, []string{refusing.Error()}
	}
	r.noteReplication()
	r.noteStorage()
	r.notePossibleLosses()
	r.noteLinks()
	r.noteLeftovers()
	r.noteUnrouted()
	if more := len(r.Problems) - mostProblems; more > 1 {
		r.Problems = append(r.Problems[:mostProblems], fmt.Sprintf("and %d more", more))
	}
	if len(r.Problems) > 0 {
		r.Reason = r.Problems[0]
	}
}

func (r *Report) notef(format string, args ...any) {
	r.Problems = append(r.Problems, fmt.Sprintf(format, args...))
	if r.Status == OK {
		r.Status = Degraded
	}
}

func (r *Report) noteStorage() {
	for _, s := range r.Streams {
		if s.Full {
			r.notef("stream %s is full and takes no messages", s.Name)
		}
	}
	if r.Gaps.Error != "" {
		r.notef("streams: %s", r.Gaps.Error)
	}
	if r.DeadLetters.Full {
		r.notef("there is no room for more dead letters, so a lane waits; see 'sluice dlq list'")
	}
}

func (r *Report) noteLinks() {
	told := map[string]lanes.State{}
	for _, u := range r.Upstreams {
		if halted(u.State) {
			told[u.Name] = u.State
			r.notef("upstream %s is %s%s", u.Name, u.State, because(u.LastError))
		} else if u.DailyBudget > 0 && u.UsedToday >= u.DailyBudget {
			r.notef("upstream %s has used up its daily budget", u.Name)
		}
	}
	for _, l := range r.Lanes {
		if (halted(l.State) || l.State == lanes.Blocked) && told[l.Upstream] != l.State {
			r.notef("the lane of %s to %s is %s%s", l.Topic, l.Upstream, l.State, because(l.LastError))
		}
	}
	for _, d := range r.Doors {
		if d.Figures != nil && d.Figures.Problem != "" {
			r.notef("the %s door: %s", d.Name, d.Figures.Problem)
		}
	}
	for _, d := range r.Downlinks {
		if d.State != downlink.Online {
			r.notef("downlink %s is %s%s", d.Name, d.State, because(d.LastError))
		}
	}
}

// noteLeftovers names what stays until an operator does something.
func (r *Report) noteLeftovers() {
	for _, u := range r.DeadLetters.Upstreams {
		if u.Refused > 0 && u.Held == 0 {
			r.notef("dead letters of upstream %s: %d; see 'sluice dlq list'", u.Upstream, u.Refused)
		} else if u.Refused > 0 {
			r.notef("dead letters of upstream %s: %d refused, %d held behind them; see 'sluice dlq list'", u.Upstream, u.Refused, u.Held)
		}
		if u.LastError != "" {
			r.notef("the replay of dead letters to %s waits: %s", u.Upstream, u.LastError)
		}
	}
	if n := r.DeadLetters.Damaged; n > 0 {
		r.notef("damaged files of dead letters: %d; see dead-letters/*.damaged in the store's directory", n)
	}
	for _, o := range r.Orphans {
		if o.Backlog > 0 {
			r.notef("a backlog of %d in %s is kept for upstream %s, to which no lane leads any more", o.Backlog, o.Topic, o.Upstream)
		}
	}
}

// halted tells whether nothing moves in a state. A blocked lane forwards its other keys.
func halted(s lanes.State) bool {
	return s == lanes.Offline || s == lanes.Stalled || s == lanes.DiskFull
}

func because(text string) string {
	if text == "" {
		return ""
	}
	return ": " + text
}

package ingest

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// Any client can cause these problems, so they must neither fail a probe nor roll back a reload.
var (
	// limitExceeded is reported for 15 minutes after an input has rejected, dropped or cut something because of one of its limits.
	limitExceeded = health.Kind{Code: "input-limit-exceeded", Severity: health.Degraded,
		Fix: "Raise the limit if it has a key, or else change the client. 'sluice gaps' lists what was dropped without telling its sender."}
	// limitReached is reported for 15 minutes after a limit of an input has slowed a client down or divided a line.
	limitReached = health.Kind{Code: "input-limit-reached", Severity: health.Notice,
		Fix: "None is needed if that is intended, and clients repeat what is rejected. Otherwise raise the limit, if it has a key."}
)

// A limitEvent is the last time that a limit has taken effect.
type limitEvent struct {
	kind           health.Kind
	client, effect string
	at             time.Time
	count          int // with the earlier ones, since the limit has appeared in the status
}

// limitEvents has the last event of each limit of an input.
type limitEvents struct {
	mu      sync.Mutex
	byLimit map[string]limitEvent
}

// Exceeded shows in the status that a limit has made the input reject, drop or cut something. limit is a constant, as
// for health.OverLimit. client may be empty. Record calls it for a marked error.
func (d *Door) Exceeded(limit, client, effect string) {
	d.rejections.limits.add(limit, limitEvent{kind: limitExceeded, client: client, effect: effect})
}

// Reached is Exceeded for a limit that loses nothing.
func (d *Door) Reached(limit, client, effect string) {
	d.rejections.limits.add(limit, limitEvent{kind: limitReached, client: client, effect: effect})
}

func (l *limitEvents) add(limit string, e limitEvent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.at = time.Now()
	e.count = 1
	if last := l.byLimit[limit]; e.at.Sub(last.at) < streakExpiry {
		e.count += last.count
	}
	if l.byLimit == nil {
		l.byLimit = map[string]limitEvent{}
	}
	l.byLimit[limit] = e
}

// LimitProblems returns a problem for each limit that has taken effect recently. Path.Status includes them.
func (d *Door) LimitProblems() (found health.List) {
	l := &d.rejections.limits
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, limit := range slices.Sorted(maps.Keys(l.byLimit)) {
		if e := l.byLimit[limit]; time.Since(e.at) < streakExpiry {
			found.Addf(e.kind, d.name, "the %s input has reached its limit on %s (%d so far%s): %.400s",
				d.name, limit, e.count, mention(", last for", e.client), e.effect)
		}
	}
	return found
}

package identity

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	// While a clone is known, a process announces itself after hearing none for listenPause and up to a minute,
	// or for announcePause after its own announcement. Clones thus take turns, however many there are.
	listenPause   = 4 * time.Minute
	announcePause = 6 * time.Minute
	// answerSpread is the time over which the clones that know each other answer a new one. The first answer
	// cancels the others.
	answerSpread = 5 * time.Second
)

// A Watch looks for clones at one upstream. The process greets when it connects, the upstream passes that on to
// the other live processes of the edge, and they answer. A process that has ended cannot answer, so a restart, a
// move and a restore raise no alarm. Without a clone there is no further traffic.
//
// It is safe for concurrent use.
type Watch struct {
	process  *Process
	upstream string
	changed  wake.Signal

	mu    sync.Mutex
	greet bool
	due   time.Time // of the next announcement; zero if none is planned

	heard   bool // another process has announced itself, and Run has not recorded that yet
	greeted bool // its announcement asks for an answer
}

// NewWatch returns the watch of one sender to an upstream.
func (p *Process) NewWatch(upstream string) *Watch {
	return &Watch{process: p, upstream: upstream, changed: wake.NewSignal()}
}

// Greet has Run announce the process at once, and ask for an answer.
func (w *Watch) Greet() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.greet = true
	w.changed.Notify()
}

// Heard takes an announcement for the edge that was made while this process ran. It may be the process's own.
func (w *Watch) Heard(t Token) { w.receive(t, strings.HasPrefix(string(t), greeting)) }

// Noted is Heard for an announcement that needs no answer, as when this process has announced itself since.
func (w *Watch) Noted(t Token) { w.receive(t, false) }

func (w *Watch) receive(t Token, greeted bool) {
	switch foreign, earlier := w.process.origin(t); {
	case earlier: // the network may have delayed it; if that process still runs, it answers as a clone
		w.Greet()
	case foreign:
		w.mu.Lock()
		defer w.mu.Unlock()
		w.heard, w.greeted = true, greeted
		w.changed.Notify()
	}
}

// recordClone reports the process that was heard, if any, and plans the next announcement.
func (w *Watch) recordClone(fence func() error) {
	w.mu.Lock()
	heard, greeted := w.heard, w.greeted
	w.heard = false
	w.mu.Unlock()
	if !heard || fence() != nil {
		return
	}
	switch known := w.process.hear(w.upstream); {
	case !greeted:
		w.plan(listenPause + rand.N(time.Minute))
	case known:
		w.plan(rand.N(answerSpread))
	default:
		w.plan(0)
	}
}

func (w *Watch) plan(pause time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.due = time.Now().Add(pause)
}

// Run calls announce whenever the process has to announce itself, until ctx ends. A failed announcement is
// not repeated: the next connection greets again.
//
// fence fails at a deposed master, which neither announces itself nor reports what it hears: its successor is no clone.
func (w *Watch) Run(ctx context.Context, fence func() error, announce func(context.Context, Token)) {
	for ctx.Err() == nil {
		w.recordClone(fence)
		kind, wait := w.next()
		if kind != "" {
			if fence() == nil {
				announce(ctx, w.process.newToken(kind))
			}
			continue
		}
		select {
		case <-ctx.Done():
		case <-w.changed:
		case <-wait:
		}
	}
}

// next returns the kind of the announcement to make now, or else a channel that fires when one is due.
func (w *Watch) next() (kind string, wait <-chan time.Time) {
	cloned := w.process.cloned()
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.greet:
		kind = greeting
	case w.due.IsZero():
		return "", nil
	case time.Now().Before(w.due):
		return "", time.After(time.Until(w.due))
	default:
		kind = answer
	}
	w.greet, w.due = false, time.Time{}
	if cloned {
		w.due = time.Now().Add(announcePause)
	}
	return kind, nil
}

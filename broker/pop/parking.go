package pop

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// A waiter is a pop, or a request to be told of messages, that found none. It costs some
// hundred bytes and no goroutine.
type waiter struct {
	want
	notice   bool // it only asks to be told
	conn     *remoting.Conn
	looks    *atomic.Int64 // under way on the connection
	coding   protocol.Coding
	opaque   int32
	deadline time.Duration // when its client wants an answer, on the parking's clock
	idle     int           // tries in a row that took nothing and passed nothing

	superseded bool // see Service.supersede

	look       time.Duration // when to look again, at the latest at deadline
	at         int32         // in the agenda
	line       *line
	prev, next *waiter
}

func (w *waiter) falls() time.Duration { return w.look }
func (w *waiter) index() *int32        { return &w.at }

// key says in which line w waits.
func (w *waiter) key() lineKey { return lineKey{w.topic, w.group, w.queue, w.notice} }

// A lineKey says who wait in one line: of two messages, the first of the line gets the
// first.
type lineKey struct {
	topic, group string
	queue        int32 // or protocol.AnyQueue
	notice       bool
}

// An attemptKey finds the waiter that a request repeats.
type attemptKey struct {
	place
	id string
}

func (w *want) attemptKey() attemptKey {
	return attemptKey{place{w.topic, w.group, w.queue}, string(w.attempt)}
}

type line struct {
	lineKey
	first, last *waiter
	length      int
}

// growth tells that a queue has got messages for those who pop a topic: for one group, or
// for all when none is named.
type growth struct {
	topic, group string
	queue        *spool.Queue
}

// A parking is where waiters are until there are messages or their time is over.
type parking struct {
	epoch time.Time
	limit int

	mu     sync.Mutex
	topics map[string]map[lineKey]*line
	agenda agenda[*waiter]
	armed  map[growth]bool // are watched
	grown  []growth        // nobody was woken for yet
	swept  time.Duration   // when those who had gone were looked for

	attempts map[attemptKey]*waiter

	woken  wake.Signal // grown is not empty
	sooner wake.Signal // the agenda's first entry changed
}

func newParking(limit int) *parking {
	return &parking{
		epoch: time.Now(), limit: limit, topics: map[string]map[lineKey]*line{}, armed: map[growth]bool{},
		woken: wake.NewSignal(), sooner: wake.NewSignal(), attempts: map[attemptKey]*waiter{},
	}
}

func (p *parking) now() time.Duration { return time.Since(p.epoch) }

// add lets w wait. It answers false when too many do.
func (p *parking) add(w *waiter) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.agenda.entries) >= p.limit && !p.sweepLocked() {
		return false
	}
	p.addLocked(w)
	return true
}

// sweepLocked gives the places of clients that have gone to others, and tells whether there
// are any. To look is much work, so it does once a second at most.
func (p *parking) sweepLocked() (room bool) {
	if p.now()-p.swept < time.Second && p.swept > 0 {
		return false
	}
	p.swept = p.now()
	for _, w := range slices.Clone(p.agenda.entries) {
		if w.conn.Closed() {
			p.removeLocked(w)
		}
	}
	return len(p.agenda.entries) < p.limit
}

// putBack lets those wait on who cannot look now, for a moment at most.
func (p *parking) putBack(waiters ...*waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range waiters {
		w.look = p.now() + idlePause
		p.addLocked(w)
	}
}

func (p *parking) addLocked(w *waiter) {
	key := w.key()
	l := p.topics[w.topic][key]
	if l == nil {
		l = &line{lineKey: key}
		if p.topics[w.topic] == nil {
			p.topics[w.topic] = map[lineKey]*line{}
		}
		p.topics[w.topic][key] = l
	}
	w.line, w.prev, w.next = l, l.last, nil
	if l.last == nil {
		l.first = w
	} else {
		l.last.next = w
	}
	l.last = w
	l.length++
	if len(w.attempt) > 0 && !w.superseded {
		p.attempts[w.attemptKey()] = w
	}
	if p.agenda.add(w) {
		p.sooner.Notify()
	}
}

// remove takes w out; false when somebody else has.
func (p *parking) remove(w *waiter) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.removeLocked(w)
}

func (p *parking) removeLocked(w *waiter) bool {
	l := w.line
	if l == nil {
		return false
	}
	if w.prev == nil {
		l.first = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		l.last = w.prev
	} else {
		w.next.prev = w.prev
	}
	w.line, w.prev, w.next = nil, nil, nil
	if l.length--; l.length == 0 {
		delete(p.topics[l.topic], l.lineKey)
		if len(p.topics[l.topic]) == 0 {
			delete(p.topics, l.topic)
		}
	}
	p.agenda.remove(w)
	if key := w.attemptKey(); p.attempts[key] == w {
		delete(p.attempts, key)
	}
	return true
}

// takeAttempt takes out the waiter with the attempt id of a request, if there is one.
func (p *parking) takeAttempt(repeat *want) *waiter {
	if len(repeat.attempt) == 0 {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.attempts[repeat.attemptKey()]
	if w != nil {
		p.removeLocked(w)
	}
	return w
}

// first takes the first of a line out, nil when nobody waits there.
func (p *parking) first(key lineKey) *waiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.topics[key.topic][key]
	if l == nil {
		return nil
	}
	w := l.first
	p.removeLocked(w)
	return w
}

// due takes a waiter out whose time has come to look again.
func (p *parking) due() *waiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	w, ok := p.agenda.first()
	if !ok || w.look > p.now() {
		return nil
	}
	p.removeLocked(w)
	return w
}

// pause is how long no waiter has to look; ok is false when none waits.
func (p *parking) pause() (pause time.Duration, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.agenda.pause(p.now())
}

// length is how many wait in a line.
func (p *parking) length(key lineKey) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.topics[key.topic][key]; l != nil {
		return l.length
	}
	return 0
}

// watch lets a queue tell of its next growth.
func (p *parking) watch(g growth) {
	seen := g.queue.DispatchedMax() // whoever finds it armed relies on all growth from now on
	p.mu.Lock()
	armed := p.armed[g]
	p.armed[g] = true
	p.mu.Unlock()
	if !armed && !g.queue.Watch(seen, &spool.Watch{Grown: func() { p.grew(g) }}) {
		p.grew(g)
	}
}

// grew is called by the spool's dispatcher, and must not keep it.
func (p *parking) grew(g growth) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.armed, g)
	p.grown = append(p.grown, g)
	p.woken.Notify()
}

// wakeable takes out who is to look after a queue grew: the first of each line. The queue
// tells again while others wait.
func (p *parking) wakeable(into []*waiter) []*waiter {
	p.mu.Lock()
	grown := p.grown
	p.grown = nil
	p.mu.Unlock()
	for _, g := range grown {
		if p.waits(g) {
			p.watch(g) // before anybody looks, so that no message falls between
		}
		p.mu.Lock()
		for key, l := range p.topics[g.topic] {
			if g.wants(key) {
				into = append(into, l.first)
				p.removeLocked(l.first)
			}
		}
		p.mu.Unlock()
	}
	return into
}

func (p *parking) waits(g growth) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.topics[g.topic]) > 0
}

// wants tells whether a growth matters to a line.
func (g *growth) wants(key lineKey) bool {
	if g.group != "" {
		return g.group == key.group
	}
	return key.queue == protocol.AnyQueue || key.queue == g.queue.ID()
}

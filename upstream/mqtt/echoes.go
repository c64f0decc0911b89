package mqtt

import (
	"context"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
)

const (
	// echoTimeout is how much later than other messages an echo may come and still count as one.
	echoTimeout = 5 * time.Second
	// maxEchoLag is how far publishing may get ahead of the echoes, which share the server's queue with real messages.
	maxEchoLag = 256
	// maxEchoes bounds the different messages whose echoes are awaited.
	maxEchoes = 1 << 14
)

// echoes counts the messages that a 3.1.1 server is due to send back, since that version has no No Local option. Equal
// messages are interchangeable: if another client's is taken for the echo, the echo is delivered in its place.
// Under MQTT 5 it counts those that have their id, since a server may ignore the option. It is safe for concurrent use.
type echoes struct {
	arrived wake.Signal

	mu       sync.Mutex
	awaited  map[digest]*echo
	horizon  time.Time // the server has had its chance to send back what was published before
	blind    time.Time // what was published before is not counted: by an earlier process, or beyond maxEchoes
	lag      int       // echoes that hold up publishing
	progress time.Time // when lag last fell, or rose from 0
	stalled  bool      // the echoes have stopped coming, so they hold up nothing
}

type echo struct {
	due         int
	doubtful    int       // the message may not have reached the server, or its echo is overdue
	first, last time.Time // when the due ones were published or acknowledged
}

// An authorship says whether a message from the server is the echo of one that was published.
type authorship int

const (
	foreign authorship = iota
	echoed
	inDoubt
	uncounted // it is in doubt if messages are published to its topic
)

func newEchoes() *echoes {
	return &echoes{arrived: wake.NewSignal(), awaited: map[digest]*echo{}, blind: time.Now()}
}

// reset follows the start of a new session, which has no echoes.
func (e *echoes) reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	clear(e.awaited)
	e.lag, e.blind = 0, time.Time{}
}

// echoDigest identifies a message by its digest and by the id among its user properties, which may be empty.
func echoDigest(sum digest, id string) digest {
	if id == "" {
		return sum
	}
	return sum ^ digestOf(id, nil)
}

// expect counts a message that is being published. Only an echo that is certain to come holds up publishing.
func (e *echoes) expect(sum digest, certain bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if len(e.awaited) >= maxEchoes {
		clear(e.awaited)
		e.blind = now
	}
	each := e.awaited[sum]
	if each == nil {
		each = &echo{}
		e.awaited[sum] = each
	}
	e.expireLocked(each)
	if each.due == 0 {
		each.first = now
	}
	each.due, each.last = each.due+1, now
	if e.lag == 0 {
		e.progress = now
	}
	if certain {
		e.lag++
	}
}

func (e *echoes) expireLocked(each *echo) {
	if each.last.Before(e.horizon) {
		each.due, each.doubtful = 0, each.doubtful+each.due
	}
}

// acknowledged restarts the time for the echo of a message.
func (e *echoes) acknowledged(sum digest) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if each := e.awaited[sum]; each != nil {
		each.last = time.Now()
	}
}

// unanswered follows a message that may not have reached the server.
func (e *echoes) unanswered(sum digest) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if each := e.awaited[sum]; each != nil && each.due > 0 {
		each.due, each.doubtful, e.lag = each.due-1, each.doubtful+1, max(e.lag-1, 0)
	}
}

// classify consumes the count that a message from the server matches.
func (e *echoes) classify(a *arrival) authorship {
	e.mu.Lock()
	defer e.mu.Unlock()
	if a.afterQuiet {
		e.advanceLocked(a.at)
	}
	sum := echoDigest(a.digest, a.userProperty(message.PropertyUniqueKey))
	each := e.awaited[sum]
	if each == nil && e.blind.After(e.horizon) {
		return uncounted
	} else if each == nil {
		return foreign
	}
	e.expireLocked(each)
	if each.due+each.doubtful == 1 {
		delete(e.awaited, sum)
	}
	if each.due == 0 {
		each.doubtful--
		return inDoubt
	}
	each.due--
	e.advanceLocked(each.first)
	e.lag, e.progress, e.stalled = max(e.lag-1, 0), time.Now(), false
	e.arrived.Notify()
	return echoed
}

// advanceLocked records that the server has sent all that it had at some time.
func (e *echoes) advanceLocked(to time.Time) {
	if horizon := to.Add(-echoTimeout); horizon.After(e.horizon) {
		e.horizon = horizon
	}
}

// awaitRoom returns when another message may be published. The caller holds its connection's turn.
func (e *echoes) awaitRoom(ctx context.Context) {
	for wait := e.pause(); wait > 0 && ctx.Err() == nil; wait = e.pause() {
		wake.SleepOr(ctx, wait, e.arrived)
	}
}

func (e *echoes) pause() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stalled || e.lag < maxEchoLag {
		return 0
	}
	wait := time.Until(e.progress.Add(quietTime))
	if wait <= 0 {
		e.lag, e.stalled = 0, true
	}
	return wait
}

// pending reports whether echoes are expected soon.
func (e *echoes) pending() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.lag > 0 && !e.stalled && time.Since(e.progress) < quietTime
}

// noneAwaited reports whether each message has come back, or is too old to do so.
func (e *echoes) noneAwaited() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, each := range e.awaited {
		if !each.last.Before(e.horizon) {
			return false
		}
	}
	return true
}

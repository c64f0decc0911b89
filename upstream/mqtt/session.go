package mqtt

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// idsQoS2 is the number of packet ids that QoS 2 messages use in a persistent session. The server remembers an id until
// it is released, and would drop another message with it as a repeat. A crash leaves no record of those ids, so each
// connection begins by releasing all of them.
const idsQoS2 = 32

const (
	overflowInterval = 5 * time.Second // between reports of dropped messages
	finishTimeout    = time.Second     // for each step of an orderly close
)

// shortSession is the lifetime below which a session does not outlast an ordinary outage.
const shortSession = 24 * time.Hour

// commandsAtRisk is reported when an MQTT server grants only QoS 0, or keeps sessions for less than a day, so that an outage can lose commands.
var commandsAtRisk = health.Kind{Code: "mqtt-commands-at-risk", Severity: health.Notice,
	Fix: "Let the server grant QoS 1 or 2, and keep sessions for the longest outage."}

// A session is a connection's use of the persistent session that downlinks need.
type session struct {
	d      *Driver
	c      *connection
	state  *sessionState
	inbox  *inbox
	intact map[string]bool // the filters that the server has kept since an earlier connection

	subscribing longlock.Mutex
	granted     map[string]bool // on this connection; guarded by subscribing
	replays     atomic.Int64    // messages with the retain flag

	mu       sync.Mutex
	active   []string            // the filters for which the server sends messages, as far as is known
	withQoS0 []string            // those for which it queues nothing
	dropped  map[*downlink]int64 // QoS 0 messages that are not reported yet
}

func newSession(d *Driver, c *connection, state *sessionState, intact map[string]bool) *session {
	s := &session{
		d: d, c: c, state: state, inbox: newInbox(), intact: intact,
		granted: map[string]bool{}, dropped: map[*downlink]int64{},
	}
	for filter, intact := range s.intact {
		s.setActive(filter, intact)
	}
	return s
}

// begin prepares the session before the first message is published. Only a failure of the connection is an error.
func (s *session) begin(ctx context.Context) error {
	links := s.d.fetcher.list.Load().all
	for _, l := range links {
		_ = s.subscribe(ctx, l) // the downlink's own call reports a failure
	}
	for filter := range s.state.filters() { // afterwards, so that a changed filter misses nothing
		if len(links) > 0 && !slices.ContainsFunc(links, func(l *downlink) bool { return l.filter == filter }) {
			s.unsubscribe(filter)
		}
	}
	return s.c.failure()
}

// catchUp completes the QoS 2 messages that an earlier connection has left at the server. Its ping comes back after
// their responses and the session's queued messages, which could otherwise pass for responses to new requests.
func (c *connection) catchUp(ctx context.Context) error {
	if !c.sessionPresent || c.qos != 2 && c.session == nil {
		return nil
	}
	if c.qos == 2 {
		c.mu.Lock()
		for id := range c.maxID {
			c.sendAckLocked(packets.PUBREL, id+1)
		}
		c.mu.Unlock()
	}
	return c.ping(ctx)
}

// subscribe makes sure that the server has granted a downlink's filter on this connection. It asks even if the session is
// present, since the server may have gone back to a saved state, or its rules may have changed.
// A grant does not prove the right to read: with an acl_file, mosquitto grants every filter and withholds the denied messages.
func (s *session) subscribe(ctx context.Context, l fetch.Downlink) error {
	if err := s.subscribing.LockContext(ctx); err != nil {
		return err
	}
	defer s.subscribing.Unlock()
	filter := l.Subscription().From
	if s.granted[filter] {
		return nil
	}
	if row := s.state.filters()[filter]; row != nil && row.Lost {
		l.ReportGap(fetch.SessionLost, 0)
		if err := l.Flush(ctx); err != nil {
			l.Logger().Warn("cannot save the gap of a lost MQTT session", "err", err)
		}
		s.state.setFilter(filter, false)
	}
	s.inbox.expectRetained()
	s.setActive(filter, true)
	qos, err := s.d.attempt(s.c, "the subscription to "+filter, packets.SUBACK, encodeSubscribe(&s.c.limits, filter))
	if err != nil {
		s.setActive(filter, s.intact[filter])
		return err
	}
	if qos == 0 {
		s.mu.Lock()
		s.withQoS0 = append(s.withQoS0, filter)
		s.mu.Unlock()
	}
	s.granted[filter] = true
	s.state.setFilter(filter, true)
	return nil
}

// unsubscribe ends the subscription of a former downlink. After a failure, the next connection tries again.
func (s *session) unsubscribe(filter string) {
	_, err := s.d.attempt(s.c, "the end of the subscription to "+filter, packets.UNSUBACK, encodeUnsubscribe(s.c.version, filter))
	if err != nil {
		s.d.o.Logger.Warn("cannot unsubscribe from the filter of a former downlink; dropping its messages", "filter", filter, "err", err)
		return
	}
	s.setActive(filter, false)
	s.state.setFilter(filter, false)
}

func (s *session) setActive(filter string, active bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active = slices.DeleteFunc(s.active, func(each string) bool { return each == filter })
	if active {
		s.active = append(s.active, filter)
	}
}

// mayEcho reports whether the server may send a message to a topic back, in a form that can be counted. A nil session
// has no echoes.
func (s *session) mayEcho(topic string) bool {
	if s == nil || s.c.version == mqtt5 && s.d.o.OmitMetadata {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.active, func(filter string) bool { return mqttprops.Matches(filter, topic) })
}

// addProblems reports what the server has granted that cannot keep commands through an outage.
func (s *session) addProblems(found *health.List, upstream string) {
	if s.c.sessionExpiry < shortSession {
		found.Addf(commandsAtRisk, upstream, "upstream %s keeps the session for only %s; after a longer outage, the downlinks' waiting messages are lost", upstream, s.c.sessionExpiry)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, filter := range s.withQoS0 {
		found.Addf(commandsAtRisk, upstream, "upstream %s grants only QoS 0 for %s; messages that are published during an outage are lost", upstream, filter)
	}
}

// settleEchoes records at a stop that no echo is due, so that the next start has none in doubt.
func (s *session) settleEchoes() {
	if s.c.open() && time.Since(s.c.opened) > quietTime && s.state.echoes.noneAwaited() {
		s.state.forgetEchoed()
		s.state.flushOrLog()
	}
}

// admit passes a packet from the reader to the inbox. The QoS 0 messages that it drops are reported together, a little later.
func (s *session) admit(ctx context.Context, a arrival) {
	if a.retain {
		s.replays.Add(1)
		s.state.noteCurrent(a.topic)
	}
	if s.inbox.push(ctx, a) || a.qos > 0 {
		return
	}
	l := s.d.fetcher.list.Load().matching(a.topic)
	if l == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.dropped) == 0 {
		time.AfterFunc(overflowInterval, s.reportDropped)
	}
	s.dropped[l]++
}

func (s *session) reportDropped() {
	s.mu.Lock()
	dropped := s.dropped
	s.dropped = map[*downlink]int64{}
	s.mu.Unlock()
	for l, messages := range dropped {
		l.ReportGap(fetch.Overflow, messages)
	}
}

// finish precedes an orderly close. It waits a little for the echoes that are due, and until the server has the
// acknowledgements of what is stored, so that it repeats nothing.
func (s *session) finish() {
	s.await(func() bool { return !s.state.echoes.pending() })
	s.inbox.abandon() // later messages wait for the next connection
	s.await(s.inbox.empty)
	ctx, cancel := context.WithTimeout(context.Background(), finishTimeout)
	defer cancel()
	_ = s.c.ping(ctx)
}

// await returns when done does, or after finishTimeout.
func (s *session) await(done func() bool) {
	for deadline := time.Now().Add(finishTimeout); s.c.open() && !done() && time.Now().Before(deadline); {
		time.Sleep(finishTimeout / 100)
	}
}

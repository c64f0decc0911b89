package sidecar

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// forwardingRing is reported when sidecars forward to each other in a loop, so that messages return to this one.
var forwardingRing = health.Kind{Code: "forwarding-ring", Severity: health.Degraded,
	Fix: "Your sidecars forward to each other in a loop. Remove one route of the loop. If messages still wait, run 'sluice status dismiss' here."}

// ringTimeout is how long a ring is reported after the last rejection. Senders retry within 15 s by default.
const ringTimeout = time.Minute

// A ringCheck rejects a forwarded message that this sidecar would forward to the same place a second time. The
// message then waits at the sender. Acknowledging it would lose it, because every sidecar of the ring would
// count it as delivered. It is safe for concurrent use.
type ringCheck struct {
	s    *Sidecar
	hops atomic.Pointer[map[string]identity.Hop] // that the sender of each upstream adds

	mu    sync.Mutex
	rings map[identity.Hop]ring
}

// A ring is the last message that has come back after a hop.
type ring struct {
	cause      string
	laps       int
	rejectedAt time.Time
	// allowedLaps is raised by a dismissal. A sidecar cannot see that a ring was opened at another one
	// unless it lets the messages pass again.
	allowedLaps int
}

// setUpstreams puts the upstreams of a configuration into force.
func (c *ringCheck) setUpstreams(upstreams map[string]forward.Features) {
	hops := map[string]identity.Hop{}
	for name, u := range upstreams {
		hops[name] = identity.NewHop(c.s.router.Edge.ID(), u.Destination)
	}
	c.hops.Store(&hops)
}

// admit checks a message whose screened properties are dst[from:], and returns dst with the properties to store.
func (c *ringCheck) admit(dst []byte, from int, topic string) ([]byte, error) {
	props := dst[from:]
	if !bytes.Contains(props, []byte(identity.PropertyVia)) {
		return dst, nil
	}
	path := identity.PathOf(props)
	for name, hop := range *c.hops.Load() {
		switch laps := path.Count(hop); {
		case laps == 0:
		case topic == streams.GapTopic || topic == message.TopicTrace:
			// These go to every upstream, so they return even where no route forms a ring.
			return message.AppendProperty(dst, lanes.PropertyLocal, "true"), nil
		case c.forwards(name, topic, props):
			if err := c.reject(hop, laps, c.describe(name, topic, props)); err != nil {
				return nil, err
			}
		}
	}
	return dst, nil
}

// forwards reports whether a message would go to an upstream, if only in a fail-over.
func (c *ringCheck) forwards(to, topic string, props []byte) bool {
	for name := range *c.hops.Load() {
		if course, ok := c.s.router.Lanes.Course(name, topic); ok && slices.Contains(course.Upstreams, to) && course.MayWant(props) {
			return true
		}
	}
	return false
}

func (c *ringCheck) describe(name, topic string, props []byte) string {
	sender, _ := message.Property(props, cargo.PropertyEdge)
	if string(sender) == c.s.router.Edge.ID() {
		return fmt.Sprintf("routes form a ring: upstream %s of edge %s leads to its own input, in topic %s", name, sender, topic)
	}
	return fmt.Sprintf("routes form a ring: messages that edge %s has forwarded to its upstream %s return from edge %.64q, in topic %s",
		c.s.router.Edge.ID(), name, sender, topic)
}

// reject returns the error for a message unless a dismissal lets it pass. Senders of all releases retry after it.
func (c *ringCheck) reject(hop identity.Hop, laps int, cause string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.rings[hop]
	if laps <= r.allowedLaps {
		return nil
	}
	r.cause, r.laps, r.rejectedAt = cause, laps, time.Now()
	c.rings[hop] = r
	err := protocol.Errorf(protocol.NoPermission, "%s; they wait until you correct an upstream or a route of the ring", cause)
	return errors.Join(err, health.ErrReported)
}

// Problems returns the rings in which a sender was rejected recently, and which a reload has not opened here.
func (c *ringCheck) Problems() []health.Problem {
	c.mu.Lock()
	defer c.mu.Unlock()
	var found health.List
	for name, hop := range *c.hops.Load() {
		if r := c.rings[hop]; r.laps > r.allowedLaps && time.Since(r.rejectedAt) < ringTimeout {
			found.Addf(forwardingRing, name, "%s", r.cause)
		}
	}
	slices.SortFunc(found, func(a, b health.Problem) int { return strings.Compare(a.Subject, b.Subject) })
	return found
}

// DismissProblems lets the messages that have returned from an upstream, or from any, pass once more.
func (c *ringCheck) DismissProblems(subject string) (dismissed int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, hop := range *c.hops.Load() {
		if r := c.rings[hop]; (subject == "" || subject == name) && r.laps > r.allowedLaps {
			r.allowedLaps = r.laps
			c.rings[hop] = r
			dismissed++
		}
	}
	return dismissed, nil
}

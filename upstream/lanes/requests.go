package lanes

import (
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// ExpectReplies prepares the upstreams of a topic for a request with these properties. It returns an error
// if the request would be forwarded, but no upstream can return a reply. The error has the code
// MessageIllegal if the configuration is the cause, and ServiceNotAvailable if a later request may succeed.
func (s *Set) ExpectReplies(topic, clientID string, properties []byte) error {
	var reasons []error
	code, relayed := protocol.MessageIllegal, false
	for _, r := range s.plan.Load().routes(topic) {
		if !r.mayWant(properties) {
			continue
		}
		transient, err := r.expectReplies(clientID)
		if transient {
			code = protocol.ServiceNotAvailable
		}
		relayed, reasons = relayed || err == nil, append(reasons, err)
	}
	if relayed || len(reasons) == 0 {
		return nil
	}
	return protocol.Errorf(code, "cannot get a reply: topic %s has no local consumer, and %v", topic, errors.Join(reasons...))
}

// expectReplies asks the upstream that the route uses now: the first one that is available.
func (r *route) expectReplies(clientID string) (transient bool, err error) {
	for _, name := range []string{message.PropertyReplyToClient, message.PropertyCorrelationID} {
		if r.Transform.Changes(name) {
			return false, fmt.Errorf("its route to upstream %s removes or replaces the property %s", r.Upstream, name)
		}
	}
	for _, sched := range r.schedulers {
		expect := sched.sender.Load().ExpectReplies
		unavailable := sched.unavailable(r.topic)
		switch {
		case expect != nil && unavailable == nil:
			if err := expect(clientID); err != nil {
				return true, fmt.Errorf("at upstream %s, %w", sched.name, err)
			}
			return false, nil
		case expect != nil:
			transient, err = true, fmt.Errorf("upstream %s %w", sched.name, unavailable)
		case err == nil:
			err = fmt.Errorf("upstream %s is not RocketMQ, so its consumers cannot reply", sched.name)
		}
		if unavailable == nil {
			break
		}
	}
	return transient, err
}

// unavailable returns why messages cannot reach a topic of the upstream soon, or nil. A short outage does
// not count. Neither does one that is no longer probed, because only a new message can end it.
func (s *scheduler) unavailable(topic string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.allowanceLocked().live <= 0 {
		return errors.New("has used up its daily budget")
	}
	o, u := s.outage, s.settings.Load()
	if o == nil || !o.topics[topic] && len(o.topics) < witnesses {
		return nil
	}
	lasted, sinceProbe := time.Since(o.since), time.Since(later(o.failedAt, o.retryAt))
	if lasted < u.FailoverAfter || sinceProbe > u.FailoverAfter+u.StallAfter {
		return nil
	}
	return fmt.Errorf("has been failing for %s: %w", lasted.Round(time.Second), o.err)
}

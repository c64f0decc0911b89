package grpcapi

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/protocol"
)

const (
	// renewalGap is the least time between two renewals of a subscription.
	renewalGap = 2 * time.Second
	// transitTime is added to the age of a subscription, for the time that a request takes to its broker.
	transitTime = 100 * time.Millisecond
)

// subscriptions are the topics that a session has seen its consumer use. Brokers are told of each, again and again.
// That gives the group its start, and renews the lease that keeps a push consumer's messages invisible.
type subscriptions struct {
	mu      sync.Mutex
	known   map[topicGroup]*subscription
	group   string   // of the client's settings or heartbeats; "" for a producer
	routed  []string // topics that it has looked up before it named a group
	closing bool     // it has said so
}

type topicGroup struct{ topic, group string }

// A subscription's times are guarded by subscriptions.mu.
type subscription struct {
	topicGroup
	asked   chan struct{} // closed once the brokers have had their chance to correct since
	since   time.Time     // when the group first subscribed, through any client
	renewed time.Time
}

// noteRoute subscribes a consumer to a topic that it has looked up. That is all that the SDKs' subscribe methods send.
func (s *session) noteRoute(topic string) {
	s.subscribed.mu.Lock()
	defer s.subscribed.mu.Unlock()
	if all := &s.subscribed; all.group != "" {
		s.subscribeLocked(topicGroup{topic, all.group})
	} else if len(all.routed) < maxClientTopics && !slices.Contains(all.routed, topic) {
		all.routed = append(all.routed, topic)
	}
}

// noteAlive subscribes the client's group to further topics, and renews all subscriptions in the background.
func (s *session) noteAlive(group string, topics ...string) {
	all := &s.subscribed
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, topic := range slices.Concat(all.routed, topics) {
		s.subscribeLocked(topicGroup{topic, group})
	}
	all.group, all.routed = group, nil
	for _, sub := range all.known {
		if time.Since(sub.renewed) >= renewalGap {
			sub.renewed = time.Now()
			s.tasks.Go(func() { s.renew(sub) })
		}
	}
	if s.member.isLapsing() { // the client's heartbeats go to another endpoint
		s.tasks.Go(func() { _ = s.register(s.ctx) })
	}
}

// subscribe returns a subscription once its age is known, which takes at most lookupTimeout.
func (s *session) subscribe(topic, group string) *subscription {
	s.subscribed.mu.Lock()
	sub := s.subscribeLocked(topicGroup{topic, group})
	s.subscribed.mu.Unlock()
	<-sub.asked
	return sub
}

func (s *session) subscribeLocked(key topicGroup) *subscription {
	all := &s.subscribed
	if sub := all.known[key]; sub != nil {
		return sub
	}
	if all.known == nil || len(all.known) >= maxClientTopics {
		all.known = map[topicGroup]*subscription{}
	}
	sub := &subscription{topicGroup: key, asked: make(chan struct{}), since: time.Now(), renewed: time.Now()}
	all.known[key] = sub
	s.tasks.Go(func() {
		// A broker that was away when the group subscribed needs that time from the others.
		s.tellBrokers(s.ctx, lookupTimeout, sub)
		close(sub.asked)
		s.renew(sub)
	})
	return sub
}

func (s *session) renew(sub *subscription) { s.tellBrokers(s.ctx, requestTimeout, sub, s.ageOf(sub)) }

// ageOf returns the field with which a broker gives the group its start.
func (s *session) ageOf(sub *subscription) protocol.Field {
	s.subscribed.mu.Lock()
	defer s.subscribed.mu.Unlock()
	return millisField(popext.Age, time.Since(sub.since)+transitTime)
}

// tellBrokers sends a subscription to all masters of its topic. A receive reports what makes that fail.
func (s *session) tellBrokers(ctx context.Context, timeout time.Duration, sub *subscription, fields ...protocol.Field) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if r, err := s.route(ctx, sub.topic); err == nil {
		s.tell(ctx, s.masters(r), sub, fields)
	}
}

func (s *session) tell(ctx context.Context, brokers []string, sub *subscription, fields []protocol.Field) {
	fields = append(fields, s.leaseFields()...)
	var requests sync.WaitGroup
	for _, address := range brokers {
		requests.Go(func() {
			h := &protocol.NotificationRequest{ConsumerGroup: []byte(sub.group), Topic: []byte(sub.topic), QueueID: protocol.AnyQueue}
			if resp, err := s.request(ctx, address, protocol.Notification, h, nil, fields...); err == nil {
				s.backdate(sub, resp)
			}
		})
	}
	requests.Wait()
}

// backdate applies the age in a broker's response.
func (s *session) backdate(sub *subscription, resp *protocol.Command) {
	text, _ := resp.Fields.Get(popext.Age)
	age, _ := strconv.ParseInt(string(text), 10, 64) // 0 from an earlier release
	since := time.Now().Add(-time.Duration(age) * time.Millisecond)
	s.subscribed.mu.Lock()
	defer s.subscribed.mu.Unlock()
	if since.Before(sub.since) {
		sub.since = since
	}
}

func (all *subscriptions) noteClosing() {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.closing = true
}

func extField(name, value string) protocol.Field {
	return protocol.Field{Key: []byte(name), Value: []byte(value)}
}

func millisField(name string, d time.Duration) protocol.Field {
	return extField(name, strconv.FormatInt(d.Milliseconds(), 10))
}

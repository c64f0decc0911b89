package clusteradmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Group is the state of a consumer group on all brokers.
type Group struct {
	Name          string         `json:"name"`
	Mode          string         `json:"mode"` // push, pull, pop, broadcast or offline
	Topics        []string       `json:"topics"`
	Lag           int64          `json:"lag"`          // unconsumed messages in Topics
	Retries       int64          `json:"retries"`      // unconsumed messages in retry topics; a retry counts once it is due
	DeadLetters   int64          `json:"dead_letters"` // not redelivered yet
	Settings      []Settings     `json:"settings"`
	Members       []Member       `json:"members"`
	Subscriptions []Subscription `json:"subscriptions"`
	Queues        []QueueLag     `json:"queues"`

	Unacknowledged int64 `json:"unacknowledged"` // the sum over Queues
}

// Settings are the settings of a group on one broker.
type Settings struct {
	Broker         string `json:"broker"`
	Enabled        bool   `json:"enabled"`
	Ordered        bool   `json:"ordered"`
	MaxRetries     int32  `json:"max_retries"`
	RetryQueues    int32  `json:"retry_queues"`
	PriorityFactor int    `json:"priority_factor"`
}

// A Member is a connected consumer.
type Member struct {
	ClientID string `json:"client_id"`
	Address  string `json:"address"`
	Language string `json:"language"`
}

// A Subscription is the filter of a group's members for one topic.
type Subscription struct {
	Topic      string `json:"topic"`
	Type       string `json:"type"` // TAG or SQL92
	Expression string `json:"expression"`
}

// A QueueLag is a group's position in one queue.
type QueueLag struct {
	Topic     string        `json:"topic"`
	Broker    string        `json:"broker"`
	Queue     int32         `json:"queue"`
	Retry     bool          `json:"retry"` // the topic is a retry topic
	Min       int64         `json:"min_offset"`
	Max       int64         `json:"max_offset"`
	Committed *int64        `json:"committed_offset"` // nil if the group has none
	Lag       int64         `json:"lag"`              // stored messages from the committed offset on, without others' commands
	OldestAge time.Duration `json:"oldest_age_ns"`    // of the first of them; 0 if unknown
	// Unacknowledged counts popped messages. Lag includes them only if they were popped in order.
	Unacknowledged int64 `json:"unacknowledged"`
}

// A Detail selects the parts of a Group that need further requests.
type Detail struct{ DeadLetters, Ages bool }

// Groups returns all groups in order, with or without those that brokers create for themselves.
func (a *Admin) Groups(ctx context.Context, system bool, detail Detail) ([]Group, error) {
	brokers, unreachable := a.snapshots(ctx)
	parts, err := collect(brokers, func(b *snapshot) ([]Group, error) {
		names := slices.DeleteFunc(slices.Collect(maps.Keys(b.groups)), func(name string) bool {
			return !system && message.IsSystemGroup(name)
		})
		// One failure ends the broker's remaining queries, so that a dead broker costs one timeout.
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		groups, _ := collect(names, func(name string) (Group, error) {
			g, err := b.group(ctx, name, detail)
			if err != nil {
				cancel(fmt.Errorf("group %s: %w", name, err))
			}
			return g, err
		})
		return groups, b.failed(context.Cause(ctx))
	})
	return mergeGroups(slices.Concat(parts...)), errors.Join(unreachable, err)
}

// Group returns one group, or nil if no broker has reported it.
func (a *Admin) Group(ctx context.Context, name string, detail Detail) (*Group, error) {
	brokers, unreachable := a.snapshotsWith(ctx, name)
	parts, err := collect(brokers, func(b *snapshot) (Group, error) {
		g, err := b.group(ctx, name, detail)
		return g, b.failed(err)
	})
	if err = errors.Join(unreachable, err); len(parts) == 0 {
		return nil, err
	}
	return &mergeGroups(parts)[0], err
}

// group returns this broker's part of a group.
func (b *snapshot) group(ctx context.Context, name string, detail Detail) (Group, error) {
	online, err := b.consumers(ctx, name)
	if err != nil {
		return Group{}, err
	}
	config := b.groups[name]
	g := Group{Name: name, Mode: modeOf(online), Topics: b.consumedTopics(name, online), Settings: []Settings{{
		Broker: b.name, Enabled: config.ConsumeEnable, Ordered: config.ConsumeMessageOrderly,
		MaxRetries: config.RetryMaxTimes, RetryQueues: config.RetryQueueNums, PriorityFactor: config.PriorityFactor(),
	}}}
	for _, c := range online.ConnectionSet {
		g.Members = append(g.Members, Member{c.ClientID, c.ClientAddr, c.Language})
	}
	for topic, s := range online.SubscriptionTable {
		if !isRetryTopic(topic) {
			g.Subscriptions = append(g.Subscriptions, Subscription{topic, s.ExpressionType, s.SubString})
		}
	}
	if online.MessageModel == protocol.Broadcasting { // each member keeps its own offsets
		return g, nil
	}
	for _, topic := range slices.Concat(g.Topics, b.retryTopics(name)) {
		queues, err := b.lag(ctx, name, topic)
		if err == nil && detail.Ages {
			err = b.addAges(ctx, name, topic, queues)
		}
		if err != nil {
			return g, err
		}
		g.Queues = append(g.Queues, queues...)
	}
	if detail.DeadLetters {
		g.DeadLetters, err = b.countDeadLetters(ctx, name)
	}
	return g, err
}

const modeOffline = "offline"

func modeOf(online protocol.ConsumerConnection) string {
	switch {
	case len(online.ConnectionSet) == 0:
		return modeOffline
	case online.MessageModel == protocol.Broadcasting:
		return "broadcast"
	case online.ConsumeType == protocol.ConsumePop:
		return "pop"
	case online.ConsumeType == protocol.ConsumeActively:
		return "pull"
	}
	return "push"
}

// lag returns a group's position in each queue of a topic.
func (b *snapshot) lag(ctx context.Context, group, topic string) ([]QueueLag, error) {
	queues, err := b.queues(ctx, topic)
	var rows []QueueLag
	for _, q := range queues {
		row := QueueLag{Topic: topic, Broker: b.name, Queue: q.id, Retry: isRetryTopic(topic), Min: q.min, Max: q.max}
		offset, ok := b.offsets[group][topic][q.id]
		if ok && offset >= 0 {
			row.Committed = &offset
		}
		row.Lag = q.max - q.clamp(offset)
		if lag, known := b.addressed[topic+"@"+group][q.id]; known {
			row.Lag = lag
		}
		row.Unacknowledged = b.unacknowledged[topic+"@"+group][q.id]
		rows = append(rows, row)
	}
	return rows, err
}

// addAges sets OldestAge in the queues of a topic.
func (b *snapshot) addAges(ctx context.Context, group, topic string, queues []QueueLag) error {
	if !slices.ContainsFunc(queues, func(q QueueLag) bool { return q.Lag > 0 }) {
		return nil
	}
	spans, err := get[protocol.ConsumeTimeSpans](ctx, b.server, protocol.QueryConsumeTimeSpan, &protocol.GroupTopicRequest{Group: group, Topic: topic})
	ages := map[int32]time.Duration{}
	for _, span := range spans.ConsumeTimeSpanSet {
		ages[span.MessageQueue.QueueID] = time.Duration(span.DelayTime) * time.Millisecond
	}
	for i, q := range queues {
		// Apache's broker reports the time since 1970 for an offset without a message.
		if q.Lag > 0 && q.Committed != nil && *q.Committed >= q.Min {
			queues[i].OldestAge = ages[q.Queue]
		}
	}
	return err
}

// mergeGroups joins the parts that brokers have of the same group, and sorts the groups by name.
func mergeGroups(parts []Group) []Group {
	slices.SortStableFunc(parts, func(a, b Group) int { return cmp.Compare(a.Name, b.Name) })
	groups := []Group{}
	for _, part := range parts {
		if len(groups) == 0 || groups[len(groups)-1].Name != part.Name {
			groups = append(groups, Group{
				Name: part.Name, Mode: modeOffline, Topics: []string{}, Members: []Member{}, Subscriptions: []Subscription{}, Queues: []QueueLag{},
			})
		}
		groups[len(groups)-1].add(part)
	}
	return groups
}

func (g *Group) add(part Group) {
	if part.Mode != modeOffline {
		g.Mode = part.Mode
	}
	g.DeadLetters += part.DeadLetters
	for _, q := range part.Queues {
		g.Unacknowledged += q.Unacknowledged
		if q.Retry {
			g.Retries += q.Lag
		} else {
			g.Lag += q.Lag
		}
	}
	g.Settings = append(g.Settings, part.Settings...)
	g.Topics = union(g.Topics, part.Topics, func(topic string) string { return topic })
	g.Members = union(g.Members, part.Members, func(m Member) string { return m.ClientID })
	g.Subscriptions = union(g.Subscriptions, part.Subscriptions, func(s Subscription) string { return s.Topic })
	g.Queues = append(g.Queues, part.Queues...)
	slices.SortStableFunc(g.Queues, func(a, b QueueLag) int { return cmp.Compare(a.Topic, b.Topic) })
}

// union appends more to list, and returns the first element for each key, in the order of the keys.
func union[T any](list, more []T, key func(T) string) []T {
	list = append(list, more...)
	slices.SortStableFunc(list, func(a, b T) int { return cmp.Compare(key(a), key(b)) })
	return slices.CompactFunc(list, func(a, b T) bool { return key(a) == key(b) })
}

// CreateGroup creates a group on the masters that lack it.
func (a *Admin) CreateGroup(ctx context.Context, config protocol.SubscriptionGroupConfig) ([]Change, error) {
	return a.change(fmt.Errorf("group %q already exists", config.GroupName), func(s server) (bool, error) {
		groups, err := s.groupTable(ctx)
		if _, exists := groups[config.GroupName]; exists || err != nil {
			return false, err
		}
		return true, put(ctx, s, protocol.UpdateAndCreateSubscriptionGroup, nil, config)
	})
}

// UpdateGroup applies edit to a group's settings on each master. A master that lacks the group counts as failed.
// edit gets no attributes, because a request lists only their changes.
func (a *Admin) UpdateGroup(ctx context.Context, name string, edit func(*protocol.SubscriptionGroupConfig)) ([]Change, error) {
	return a.change(nil, func(s server) (bool, error) {
		groups, err := s.groupTable(ctx)
		config, exists := groups[name]
		if err != nil || !exists {
			return false, cmp.Or(err, fmt.Errorf("group %q does not exist", name))
		}
		config.Attributes = nil
		edit(&config)
		return true, put(ctx, s, protocol.UpdateAndCreateSubscriptionGroup, nil, config)
	})
}

package broker

import (
	"cmp"
	"slices"
	"time"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/observe/brokerstats"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol/message"
)

// Statistics reads the broker's statistics. It waits for no sync, but brokerstats.Ages reads the log.
func (b *Broker) Statistics(detail brokerstats.Detail) *brokerstats.Reading {
	r := b.statistics(detail)
	timer := b.delays.Figures()
	r.Delayed, r.HalfMessages = timer.Waiting+timer.Behind, b.transactions.Stats().Open
	for _, level := range b.delays.Levels() {
		r.Delayed += max(level.Max-level.At, 0)
	}
	return r
}

// Statistics is like Broker.Statistics. A Standby does not know of delayed and half messages.
func (s *Standby) Statistics(detail brokerstats.Detail) *brokerstats.Reading {
	return s.statistics(detail)
}

// Problems returns the broker's problems, without those of its spool. It waits for neither a disk nor a peer.
func (b *Broker) Problems() []health.Problem {
	return slices.Concat(b.registrar.Problems(), b.landed.Problems(), b.clients.Problems(), b.missed.Problems(), b.unread.Problems(), b.commands.Problems())
}

// Problems is like Broker.Problems.
func (s *Standby) Problems() []health.Problem { return s.registrar.Problems() }

func (c *core) statistics(detail brokerstats.Detail) *brokerstats.Reading {
	t := c.counters.Totals()
	r := &brokerstats.Reading{
		Totals: brokerstats.Totals{
			MessagesIn: t.Stored, BytesIn: t.StoredBytes, MessagesOut: t.Pulled, BytesOut: t.PulledBytes,
			Rejected: t.Refused, Repeated: t.Repeated, Denied: c.counters.set.Denied.Load(), Topics: c.topics.View().Len(), Groups: c.groups.Len(),
		},
		Send: c.counters.set.SendLatency.Histogram(), Pull: c.counters.set.ReadLatency.Histogram(),
	}
	if c.server != nil {
		r.Connections = c.server.Conns()
	}
	if detail&brokerstats.Lag != 0 {
		c.addLag(r, detail&brokerstats.Ages != 0)
		c.addDeadLetters(r)
		r.SystemTopics, r.SystemGroups = c.systemTopics(), c.groups.SystemLen()
	}
	if detail&brokerstats.Traffic != 0 {
		c.traffic.Update(c.stats.Totals, r)
		r.GroupUnacknowledged = brokerstats.Rank(c.Queries().UnacknowledgedByGroup())
	}
	return r
}

func (c *core) systemTopics() (count int) {
	for _, topic := range c.topics.View().All() {
		if query.IsSystemTopic(topic) {
			count++
		}
	}
	return count
}

// agedQueues is how many queues of a group, those with the most lag, are read to find its oldest message.
const agedQueues = 16

func (c *core) addLag(r *brokerstats.Reading, ages bool) {
	store, lag, list := c.Queries().CaughtUp(), map[string]int64{}, map[string][]*topics.Topic{}
	for group, names := range c.offsets.TopicsByGroup() {
		if message.IsSystemGroup(group) {
			continue
		}
		lag[group], list[group] = 0, store.Consumed(group, names)
		for _, topic := range list[group] {
			lag[group] += store.Lag(group, topic)
		}
	}
	r.GroupLag = brokerstats.Rank(lag)
	r.Lag = r.GroupLag.Sum()
	r.Consumers, r.LagAge = map[string]int{}, map[string]time.Duration{}
	for _, g := range r.GroupLag.Top {
		r.Consumers[g.Name] = c.clients.Count(g.Name)
		if ages {
			r.LagAge[g.Name] = c.lagAge(store, g.Name, list[g.Name])
		}
	}
}

// lagAge returns the age of a group's oldest unconsumed message.
func (c *core) lagAge(store *query.Store, group string, consumed []*topics.Topic) (age time.Duration) {
	var queues []query.Unconsumed
	for _, topic := range consumed {
		for id := range topic.ReadQueueNums {
			if lag := store.QueueLag(group, topic.Name, id); lag.Messages > 0 {
				queues = append(queues, lag)
			}
		}
	}
	slices.SortFunc(queues, func(a, b query.Unconsumed) int { return cmp.Compare(b.Messages, a.Messages) })
	for _, lag := range queues[:min(len(queues), agedQueues)] {
		if stored := c.spool.StoreTime(lag.Queue, lag.From); stored >= 0 {
			age = max(age, (*c.now)().Sub(time.UnixMilli(stored)))
		}
	}
	return age
}

func (c *core) addDeadLetters(r *brokerstats.Reading) {
	r.GroupDeadLetters = brokerstats.Rank(c.Queries().CaughtUp().DeadLettersByGroup())
	r.DeadLetters = r.GroupDeadLetters.Sum()
}

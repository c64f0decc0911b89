package broker

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/brokerstats"
	"github.com/sluicemq/sluice/internal/query"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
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

func (c *core) statistics(detail brokerstats.Detail) *brokerstats.Reading {
	t := c.counters.Totals()
	r := &brokerstats.Reading{
		Totals: brokerstats.Totals{
			MessagesIn: t.Stored, BytesIn: t.StoredBytes, MessagesOut: t.Pulled, BytesOut: t.PulledBytes,
			Rejected: t.Refused, Denied: c.counters.denied.Load(), Topics: c.topics.View().Len(), Groups: c.groups.Len(),
		},
		Send: c.counters.puts.histogram(), Pull: c.counters.reads.histogram(),
	}
	if c.server != nil {
		r.Connections = c.server.Conns()
	}
	if detail&brokerstats.Lag != 0 {
		c.addLag(r, detail&brokerstats.Ages != 0)
		c.addDeadLetters(r)
	}
	if detail&brokerstats.Traffic != 0 {
		c.traffic.Update(c.stats.Totals, r)
	}
	return r
}

func (s *spread) histogram() brokerstats.Histogram {
	h := brokerstats.Histogram{Seconds: float64(s.sum.Load()) / 1e6, Buckets: map[float64]uint64{}}
	for i, n := range s.read() {
		if h.Count += uint64(n); slices.Contains(brokerstats.Buckets, stepEnds[i]) {
			h.Buckets[stepEnds[i].Seconds()] = h.Count
		}
	}
	return h
}

// agedQueues is how many queues of a group, those with the most lag, are read to find its oldest message.
const agedQueues = 16

// A queueLag is the unconsumed part of a queue.
type queueLag struct {
	queue          *spool.Queue
	next, messages int64
}

func (c *core) addLag(r *brokerstats.Reading, ages bool) {
	lag, topics := map[string]int64{}, c.offsets.TopicsByGroup()
	for group := range topics {
		if !message.IsSystemGroup(group) {
			lag[group] = 0
			c.eachLag(group, topics[group], func(l queueLag) { lag[group] += l.messages })
		}
	}
	r.GroupLag = brokerstats.Rank(lag)
	r.Lag = r.GroupLag.Sum()
	r.Consumers, r.LagAge = map[string]int{}, map[string]time.Duration{}
	for _, g := range r.GroupLag.Top {
		if r.Consumers[g.Name] = len(c.clients.Members(g.Name)); ages {
			r.LagAge[g.Name] = c.lagAge(g.Name, topics[g.Name])
		}
	}
}

// eachLag calls f for each queue of the topics that still has messages for a group.
func (c *core) eachLag(group string, topics []string, f func(queueLag)) {
	for _, name := range topics {
		topic, ok := c.topics.Get(name)
		if !ok || query.Unsubscribed(c.clients, group, name) {
			continue
		}
		key := []byte(name)
		for id := range topic.ReadQueueNums {
			if q := c.spool.LookupQueue(key, id); q != nil {
				committed, _ := c.offsets.Query(name, group, id)
				if next, end := max(committed, q.Min()), q.Max(); end > next {
					f(queueLag{q, next, end - next})
				}
			}
		}
	}
}

// lagAge returns the age of a group's oldest unconsumed message.
func (c *core) lagAge(group string, topics []string) (age time.Duration) {
	var queues []queueLag
	c.eachLag(group, topics, func(l queueLag) { queues = append(queues, l) })
	slices.SortFunc(queues, func(a, b queueLag) int { return cmp.Compare(b.messages, a.messages) })
	for _, l := range queues[:min(len(queues), agedQueues)] {
		if stored := c.spool.StoreTime(l.queue, l.next); stored >= 0 {
			age = max(age, c.rates.now().Sub(time.UnixMilli(stored)))
		}
	}
	return age
}

func (c *core) addDeadLetters(r *brokerstats.Reading) {
	letters := map[string]int64{}
	for name, topic := range c.topics.View().All() {
		group, ok := strings.CutPrefix(name, message.DeadLetterPrefix)
		if !ok {
			continue
		}
		letters[group] = 0
		for id := range max(topic.ReadQueueNums, topic.WriteQueueNums) {
			if q := c.spool.LookupQueue([]byte(name), id); q != nil {
				letters[group] += max(q.Max()-q.Min(), 0)
			}
		}
	}
	r.GroupDeadLetters = brokerstats.Rank(letters)
	r.DeadLetters = r.GroupDeadLetters.Sum()
}

package stats

import (
	"strings"
	"time"
)

// A Summary is what was counted in the last minute, hour and day.
type Summary struct{ Minute, Hour, Day Figure }

// A Figure is a sum over some time.
type Figure struct {
	Sum     int64
	Rate    float64 // per second
	PerCall float64 // mean of the requests
}

// A figure chooses what of a tally is asked for.
type figure func(tally) int64

func messages(t tally) int64 { return t.messages }
func bytes(t tally) int64    { return t.bytes }

// The statistics by the names that Apache's tools ask for (RocketMQ remoting protocol,
// request 315). Keys are a topic, or "topic@group".
var (
	topicFigures = map[string]figure{"TOPIC_PUT_NUMS": messages, "TOPIC_PUT_SIZE": bytes}
	groupFigures = map[string]struct {
		of func(*Group) *Counter
		figure
	}{
		"GROUP_GET_NUMS":  {func(g *Group) *Counter { return &g.Pulled }, messages},
		"GROUP_GET_SIZE":  {func(g *Group) *Counter { return &g.Pulled }, bytes},
		"SNDBCK_PUT_NUMS": {func(g *Group) *Counter { return &g.SentBack }, messages},
		"GROUP_CK_NUMS":   {func(g *Group) *Counter { return &g.Popped }, messages},
	}
	brokerFigures = map[string]func(*brokerTotals) *Counter{
		"BROKER_PUT_NUMS": func(b *brokerTotals) *Counter { return &b.stored },
		"BROKER_GET_NUMS": func(b *brokerTotals) *Counter { return &b.pulled },
	}
)

// Lookup returns the statistics of that name for a key; ok is false when nothing was ever
// counted, or the name is not known.
func (t *Table) Lookup(name, key string) (sum Summary, ok bool) {
	if f := topicFigures[name]; f != nil {
		return t.topicSummary(key, f)
	}
	if f, known := groupFigures[name]; known {
		topic, group, _ := strings.Cut(key, "@")
		s := t.shard(topic)
		s.mu.RLock()
		defer s.mu.RUnlock()
		if g := s.group(topic, group); g != nil {
			return t.summary(f.of(g), f.figure, g.made)
		}
		return Summary{}, false
	}
	if of := brokerFigures[name]; of != nil && key == t.o.Cluster {
		b := t.followBroker()
		defer b.mu.Unlock()
		return t.summary(of(b), messages, t.began)
	}
	return Summary{}, false
}

func (t *Table) topicSummary(topic string, f figure) (Summary, bool) {
	s := t.shard(topic)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if tp := s.topics[topic]; tp != nil {
		return t.summary(&tp.Stored, f, tp.made)
	}
	return Summary{}, false
}

// StoreRate is how many messages a second were stored in a topic over the last minute.
func (t *Table) StoreRate(topic string) float64 {
	s, _ := t.topicSummary(topic, messages)
	return s.Minute.Rate
}

// PullRate is how many messages a second a group was handed of a topic.
func (t *Table) PullRate(topic, group string) float64 {
	s, _ := t.Lookup("GROUP_GET_NUMS", topic+"@"+group)
	return s.Minute.Rate
}

// Place returns the offset from which a group will pull next in a queue; ok is false when
// that is not known.
func (t *Table) Place(topic, group string, queue int32) (next int64, ok bool) {
	s := t.shard(topic)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if g := s.group(topic, group); g != nil {
		return g.Place(queue)
	}
	return 0, false
}

func (t *Table) summary(c *Counter, f figure, made time.Duration) (Summary, bool) {
	if c.total() == (tally{}) {
		return Summary{}, false
	}
	now := t.now()
	one := func(s span) Figure {
		sum, over := c.over(s, now, made)
		figure := Figure{Sum: f(sum), Rate: float64(f(sum)) / over.Seconds()}
		if sum.calls > 0 {
			figure.PerCall = float64(f(sum)) / float64(sum.calls)
		}
		return figure
	}
	return Summary{Minute: one(minute), Hour: one(hour), Day: one(day)}, true
}

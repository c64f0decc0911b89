package brokerstats

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// rankInterval is the least time between two changes of the busiest names. Each change starts new series.
const rankInterval = 5 * time.Minute

// A TrafficTable turns a broker's counts by topic and group into a bounded number of counters. It is empty
// until its first Update. The zero value is ready, and it is safe for concurrent use.
type TrafficTable struct {
	mu                             sync.Mutex
	topicsIn, topicsOut, groupsOut topCounters
}

// Source lists a broker's counts; see stats.Table.Totals.
type Source func(topic func(name string, messages, bytes int64), group func(topic, name string, messages int64))

// Update reads the source and sets the counters of r.
func (t *TrafficTable) Update(source Source, r *Reading) {
	t.mu.Lock()
	defer t.mu.Unlock()
	source(func(name string, messages, bytes int64) {
		t.topicsIn.observe(name, "", count{messages, bytes})
	}, func(topic, name string, messages int64) {
		t.topicsOut.observe(topic, name, count{messages: messages})
		t.groupsOut.observe(name, topic, count{messages: messages})
	})
	r.TopicMessagesIn, r.TopicBytesIn = t.topicsIn.settle()
	r.TopicMessagesOut, _ = t.topicsOut.settle()
	r.GroupMessagesOut, _ = t.groupsOut.settle()
}

type count struct{ messages, bytes int64 }

func (c *count) add(o count) { c.messages, c.bytes = c.messages+o.messages, c.bytes+o.bytes }

// topCounters credits each increase to its name if that is listed, and otherwise to the rest. So no counter
// decreases when the list changes, and the increases of all counters add up to the total.
type topCounters struct {
	names  map[string]*counter
	parts  map[partKey]*part
	other  count
	ranked time.Time
}

// A partKey identifies one of the source's counts that are summed under a name, such as a group's in one topic.
type partKey struct{ name, part string }

type part struct {
	last count
	seen bool // in this update
}

type counter struct {
	name     string
	credited count // while it was listed
	increase count // in this update
	recent   int64 // messages since the last ranking
	listed   bool
	seen     bool // in this update
}

// observe notes the current value of one of a name's counts.
func (t *topCounters) observe(name, partName string, now count) {
	if now.messages == 0 {
		return
	}
	if t.names == nil {
		t.names, t.parts, t.ranked = map[string]*counter{}, map[partKey]*part{}, time.Now()
	}
	c, p := t.names[name], t.parts[partKey{name, partName}]
	if c == nil {
		c = &counter{name: name}
		t.names[name] = c
	}
	if p == nil || now.messages < p.last.messages || now.bytes < p.last.bytes { // new, or deleted and created again
		p = new(part)
		t.parts[partKey{name, partName}] = p
	}
	c.increase.add(count{now.messages - p.last.messages, now.bytes - p.last.bytes})
	p.last, p.seen, c.seen = now, true, true
}

// settle ends an update. It forgets the names that were not observed, and returns the counters.
func (t *topCounters) settle() (messages, bytes Ranking) {
	maps.DeleteFunc(t.parts, func(_ partKey, p *part) bool { seen := p.seen; p.seen = false; return !seen })
	maps.DeleteFunc(t.names, func(_ string, c *counter) bool { return !c.seen })
	listed := 0
	for _, c := range t.names {
		if c.recent += c.increase.messages; c.listed {
			listed++
		}
	}
	if listed < min(len(t.names), Top) {
		t.list(func(c *counter) bool { return c.listed })
	}
	for _, c := range t.names {
		if c.listed {
			c.credited.add(c.increase)
			messages.Top = append(messages.Top, Named{c.name, c.credited.messages})
			bytes.Top = append(bytes.Top, Named{c.name, c.credited.bytes})
		} else {
			t.other.add(c.increase)
		}
		c.increase, c.seen = count{}, false
	}
	messages.Other, bytes.Other = t.other.messages, t.other.bytes
	if time.Since(t.ranked) >= rankInterval {
		t.rank()
	}
	return messages, bytes
}

// rank lists the names that had the most messages since the last ranking.
func (t *topCounters) rank() {
	t.list(func(*counter) bool { return false })
	for _, c := range t.names {
		c.recent = 0
	}
	t.ranked = time.Now()
}

// list selects Top names: those that keep accepts, then the busiest. In a tie a listed name stays.
func (t *topCounters) list(keep func(*counter) bool) {
	first := func(a, b bool) int {
		switch {
		case a == b:
			return 0
		case a:
			return -1
		}
		return 1
	}
	for i, c := range slices.SortedFunc(maps.Values(t.names), func(a, b *counter) int {
		return cmp.Or(first(keep(a), keep(b)), cmp.Compare(b.recent, a.recent), first(a.listed, b.listed), cmp.Compare(a.name, b.name))
	}) {
		c.listed = i < Top
	}
}

package forward

import (
	"cmp"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/protocol"
)

// Queues are the writable queues of an upstream topic.
type Queues struct {
	Topic string
	Write []protocol.MessageQueue // sorted by broker and id
	// Provisional means that the name server does not know the topic at the moment.
	Provisional bool
	// Away, if set, reports whether a broker has queues that Write lacks only until it has a master again.
	Away func(broker string) bool
}

// targetTable maps local queues to upstream queues. All tracks of a local queue share one entry,
// because they carry the same keys. The entries are saved as Note.Target. mu is a leaf lock.
type targetTable struct {
	mu     sync.Mutex
	topics map[topicPair][]target // indexed by local queue
}

type topicPair struct{ local, upstream string }

// A target is an upstream queue. The zero value means that none has been chosen.
type target struct {
	broker string
	queue  int32
	keyed  bool // Note.Keyed of any track
}

func targetOf(q protocol.MessageQueue) target { return target{broker: q.BrokerName, queue: q.QueueID} }

// index returns the position of t among the writable queues of a route, or -1.
func (t target) index(route *Queues) int {
	i, found := slices.BinarySearchFunc(route.Write, t, func(q protocol.MessageQueue, t target) int {
		return cmp.Or(cmp.Compare(q.BrokerName, t.broker), cmp.Compare(q.QueueID, t.queue))
	})
	if !found {
		return -1
	}
	return i
}

// usable reports whether messages can still be sent to t. A provisional route only says that the
// name server does not know the topic at the moment, not that the queue is gone.
func (t target) usable(route *Queues) bool {
	if route.Provisional {
		t.queue = 0
	}
	return t.index(route) >= 0
}

// ChooseTarget returns the upstream queue of a source. route has at least one writable queue. The caller
// has locked st, and saves the result as st.Target before it sends.
//
// A local queue keeps its upstream queue for as long as that is writable, whatever else changes in
// the route. It does not move back when an earlier one returns: that would move its keys again.
// A local queue with ordering keys also keeps one whose broker is away; the caller then has to wait.
func (l *Ledger) ChooseTarget(st *State, route *Queues) protocol.MessageQueue {
	table, queue := &l.targets, st.Source.Queue
	table.mu.Lock()
	defer table.mu.Unlock()
	targets := table.entries(st.Source, route.Topic)
	saved, keyed := targetOf(st.Target), st.Keyed || targets[queue].keyed
	keeps := func(t target) bool {
		return t.usable(route) || keyed && t.broker != "" && route.Away != nil && route.Away(t.broker)
	}
	switch {
	case keeps(targets[queue]):
	case targets[queue] == target{} && st.Target.Topic == route.Topic && keeps(saved):
		targets[queue] = saved
	case targets[queue] == target{} && saved == target{} && st.Sent > 0:
		// The first release saved no target and always used this one.
		targets[queue] = targetOf(route.Write[queue%len(route.Write)])
	default:
		targets[queue] = targetOf(route.Write[pickTarget(targets, queue, route)])
	}
	targets[queue].keyed = keyed
	return protocol.MessageQueue{Topic: route.Topic, BrokerName: targets[queue].broker, QueueID: targets[queue].queue}
}

// pickTarget returns the index in route.Write for a local queue that has no usable target. That is
// its number modulo the queue count while all other queues of the topic follow that rule, and
// otherwise the queue with the fewest local queues.
func pickTarget(targets []target, queue int, route *Queues) int {
	load, regular := make([]int, len(route.Write)), true
	for other, t := range targets {
		if i := t.index(route); i >= 0 {
			load[i]++
			regular = regular && i == other%len(load)
		}
	}
	best := queue % len(load)
	for step := 1; step < len(load) && !regular; step++ {
		if i := (queue + step) % len(load); load[i] < load[best] {
			best = i
		}
	}
	return best
}

// entries returns the targets of a source's topic, long enough to include its queue. The caller
// holds mu.
func (t *targetTable) entries(source Source, upstreamTopic string) []target {
	key := topicPair{source.Topic, upstreamTopic}
	targets := t.topics[key]
	if missing := source.Queue + 1 - len(targets); missing > 0 {
		if t.topics == nil {
			t.topics = map[topicPair][]target{}
		}
		targets = append(targets, make([]target, missing)...)
		t.topics[key] = targets
	}
	return targets
}

// restore enters the target of a saved note. Where the notes of a queue disagree, its main track
// decides: the others are used rarely and may be out of date.
func (t *targetTable) restore(n *Note) {
	if n.Target.BrokerName == "" || n.Source.Queue < 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	entry := &t.entries(n.Source, n.Target.Topic)[n.Source.Queue]
	if *entry == (target{}) || n.Source.Track == 0 && n.Source.For == "" {
		entry.broker, entry.queue = n.Target.BrokerName, n.Target.QueueID
	}
	entry.keyed = entry.keyed || n.Keyed
}

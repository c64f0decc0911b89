package namesrv

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
)

// A RouteTable knows which brokers live and which topics they serve (RocketMQ
// name server, "State tables"). All of it is in memory and under one lock; what
// its methods return is never changed afterwards. All methods are safe for
// concurrent use.
//
// It holds at all times: an address that a broker has under an id is that of
// exactly one live entry, and a broker without addresses does not exist.
type RouteTable struct {
	o RouteOptions

	mu       sync.RWMutex
	topics   map[string]*topic
	brokers  map[string]*broker             // by broker name
	clusters map[string]map[string]struct{} // broker names by cluster
	live     map[member]*liveBroker
	queues   int // queue data of all topics
	answers  answers
	// changes names each topic whose route has changed, or a broker in that route. It leaves out new topics, and
	// changes of absent queues.
	changes lookup.Changes

	absent  groupRecords // the queues that are not in topics because their group is away
	changed func()       // called, with mu held, when records would return other queues

	terms          map[string]*masterTerm // of replicated brokers, by name
	mastersVersion uint64                 // see protocol.FieldMastersVersion; it starts at random
	mastersChanged chan struct{}          // closed and replaced with each version
}

// RouteOptions configure a RouteTable. Zero values mean the defaults.
type RouteOptions struct {
	BrokerTimeout time.Duration // silence after which a broker is taken out, 120 s
	MaxBrokers    int           // broker addresses, 16384
	MaxTopics     int           // counted once for each of their brokers, 524288
}

func (o *RouteOptions) setDefaults() {
	if o.BrokerTimeout <= 0 {
		o.BrokerTimeout = DefaultBrokerTimeout
	}
	if o.MaxBrokers <= 0 {
		o.MaxBrokers = 1 << 14
	}
	if o.MaxTopics <= 0 {
		o.MaxTopics = 1 << 19
	}
}

// member names one broker process.
type member struct{ cluster, addr string }

// A broker is the group of processes, master and slaves, with one broker name.
type broker struct {
	name          string // the one copy that all queue data share
	cluster, zone string
	actingMaster  bool
	addrs         map[int64]string // by broker id, 0 is the master
	topics        int              // that have queue data of it
	sum           uint64           // of the master's last registration, while it and topics agree
	rival         rivalry
}

// A liveBroker is the present registration of one process.
type liveBroker struct {
	name    string
	id      int64
	conn    Conn // the connection that registered last
	seen    time.Time
	timeout time.Duration
	version protocol.DataVersion
	haAddr  string
	filters []string // addresses of filter servers, of old brokers
}

// A Conn is the connection that a registration came by. Ids grow in the order
// in which connections are opened.
type Conn interface {
	ID() uint64
	Close()
}

type topic struct {
	queues  []protocol.QueueData                      // one of each broker, sorted by its name
	mapping map[string]protocol.TopicQueueMappingInfo // static topics, by broker name
}

// of returns the place of a broker's queue data, and whether they are there.
func (tp *topic) of(brokerName string) (int, bool) {
	return slices.BinarySearchFunc(tp.queues, brokerName, func(q protocol.QueueData, name string) int {
		return strings.Compare(q.BrokerName, name)
	})
}

// NewRouteTable returns an empty table.
func NewRouteTable(o RouteOptions) *RouteTable {
	o.setDefaults()
	return &RouteTable{
		o:        o,
		topics:   make(map[string]*topic),
		brokers:  make(map[string]*broker),
		clusters: make(map[string]map[string]struct{}),
		live:     make(map[member]*liveBroker),
		answers:  make(answers),
		changes:  lookup.Changes{Version: rand.Uint64()>>1 + 1},
		absent:   make(groupRecords),
		changed:  func() {},

		terms:          make(map[string]*masterTerm),
		mastersVersion: uint64(rand.Uint32()) + 1,
		mastersChanged: make(chan struct{}),
	}
}

// masterID is the id of a broker name's master.
const masterID = 0

// hasMaster tells whether the master is among the addresses.
func (b *broker) hasMaster() bool { _, ok := b.addrs[masterID]; return ok }

// hasOnly tells whether addr is the broker's only address.
func (b *broker) hasOnly(addr string) bool {
	for _, a := range b.addrs {
		if a != addr {
			return false
		}
	}
	return true
}

// minID is the smallest id; the broker has at least one.
func (b *broker) minID() int64 { return slices.Min(slices.Collect(maps.Keys(b.addrs))) }

// setQueueLocked enters one queue data of a topic and reports whether there was
// room for the topic.
func (t *RouteTable) setQueueLocked(name string, q protocol.QueueData) bool {
	tp, at := t.topics[name], 0
	if tp != nil {
		var there bool
		if at, there = tp.of(q.BrokerName); there {
			if tp.queues[at] != q {
				t.changes.Add(name)
				t.changed()
			}
			tp.queues[at] = q
			return true
		}
	}
	if t.queues >= t.o.MaxTopics {
		return false
	}
	if tp == nil {
		tp = new(topic)
		t.topics[strings.Clone(name)] = tp // name may be a part of a longer text
	} else {
		t.changes.Add(name)
	}
	b := t.brokers[q.BrokerName] // all callers have made sure that it is there
	q.BrokerName = b.name
	b.topics, b.sum = b.topics+1, 0
	tp.queues = slices.Insert(tp.queues, at, q)
	t.queues++
	delete(t.absent[b.name].Topics, name)
	t.changed()
	return true
}

// dropQueueLocked takes a broker's queue data out of a topic, and the topic
// when it was the last.
func (t *RouteTable) dropQueueLocked(name string, tp *topic, brokerName string) {
	at, there := tp.of(brokerName)
	if !there {
		return
	}
	tp.queues = slices.Delete(tp.queues, at, at+1)
	delete(tp.mapping, brokerName)
	if b := t.brokers[brokerName]; b != nil {
		b.topics, b.sum = b.topics-1, 0
		t.changes.Add(name)
		t.changed()
	}
	t.queues--
	if len(tp.queues) == 0 {
		delete(t.topics, name)
	}
}

// RegisterTopic adds queue data of known brokers to a topic (request 217). With
// a broker that is unknown nothing is added. It reports whether it was.
func (t *RouteTable) RegisterTopic(name string, queues []protocol.QueueData) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, q := range queues {
		if t.brokers[q.BrokerName] == nil {
			return false
		}
	}
	for _, q := range queues {
		if !t.setQueueLocked(name, q) {
			return false
		}
	}
	return true
}

// DeleteTopic removes a topic: everywhere, or with a cluster only from the
// brokers of that cluster.
func (t *RouteTable) DeleteTopic(name, cluster string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, group := range t.absent {
		if cluster == "" || cluster == group.Cluster {
			delete(group.Topics, name)
			t.changed()
		}
	}
	tp := t.topics[name]
	if tp == nil {
		return
	}
	for _, q := range slices.Clone(tp.queues) {
		_, in := t.clusters[cluster][q.BrokerName]
		if cluster == "" || in {
			t.dropQueueLocked(name, tp, q.BrokerName)
		}
	}
}

// SetWritePerm gives all topics of a broker read and write permission, or takes
// the write permission away, until the broker registers with another data
// version. It returns the number of topics. Taking the permission from a group
// that is away retires it: the table forgets its queues.
func (t *RouteTable) SetWritePerm(brokerName string, writable bool) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := 0
	if !writable {
		n = t.forgetLocked(brokerName)
	}
	t.changes.Add(brokerName)
	t.changed()
	for _, tp := range t.topics {
		at, ok := tp.of(brokerName)
		if !ok {
			continue
		}
		if writable {
			tp.queues[at].Perm = protocol.PermRead | protocol.PermWrite
		} else {
			tp.queues[at].Perm &^= protocol.PermWrite
		}
		n++
	}
	return n
}

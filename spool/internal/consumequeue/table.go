package consumequeue

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
)

// A table maps names to queues. Queues are never removed: deleting a topic empties them in place, so
// that pointers to them stay valid.
type table struct {
	mu     sync.RWMutex
	topics map[string]*topic
	all    []*Queue      // in the order of creation
	light  int           // number of light queues
	added  chan struct{} // closed at the next creation; created by the first waiter
}

type topic struct {
	store     *Store
	name      string
	hash      uint32   // of name
	queues    []*Queue // sorted by id; guarded by table.mu
	deletions atomic.Int64
	deletedAt atomic.Int64 // the topic's records before this log offset are dead; set under Store.mu
}

// queueLocked returns the queue with an id, or nil. The caller holds table.mu.
func (tp *topic) queueLocked(id int32) *Queue {
	if id >= 0 && int(id) < len(tp.queues) && tp.queues[id].id == id { // ids seldom have gaps
		return tp.queues[id]
	}
	if at, found := tp.search(id); found {
		return tp.queues[at]
	}
	return nil
}

func (tp *topic) search(id int32) (at int, found bool) {
	return slices.BinarySearchFunc(tp.queues, id, func(q *Queue, id int32) int { return cmp.Compare(q.id, id) })
}

// topicNamed returns a topic, creating it if necessary. It allocates only then.
func topicNamed[T string | []byte](s *Store, name T) *topic {
	t := &s.table
	t.mu.RLock()
	tp := t.topics[string(name)]
	t.mu.RUnlock()
	if tp != nil {
		return tp
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if tp = t.topics[string(name)]; tp == nil {
		tp = &topic{store: s, name: string(name), hash: uint32(message.TagHash([]byte(name)))}
		t.topics[tp.name] = tp
	}
	return tp
}

// queue returns one of the topic's queues, creating it if necessary.
func (tp *topic) queue(id int32) *Queue {
	t := &tp.store.table
	t.mu.RLock()
	q := tp.queueLocked(id)
	t.mu.RUnlock()
	if q != nil {
		return q
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if q = tp.queueLocked(id); q != nil {
		return q
	}
	q = &Queue{topic: tp, id: id}
	q.target.Bind(tp.store.log, q)
	at, _ := tp.search(id)
	tp.queues = slices.Insert(tp.queues, at, q)
	t.all = append(t.all, q)
	if message.IsLightQueue(tp.name) {
		t.light++
	}
	if t.added != nil {
		close(t.added)
		t.added = nil
	}
	return q
}

// Queue returns a queue, creating it in memory if necessary.
func (s *Store) Queue(topic string, id int32) *Queue { return topicNamed(s, topic).queue(id) }

// findTarget returns the append position of an existing queue, or nil.
func (s *Store) findTarget(topic []byte, id int32) *commitlog.Target {
	if q := s.Lookup(topic, id); q != nil {
		return &q.target
	}
	return nil
}

// Lookup returns a queue, or nil. It does not allocate.
func (s *Store) Lookup(topic []byte, id int32) *Queue {
	s.table.mu.RLock()
	defer s.table.mu.RUnlock()
	if tp := s.table.topics[string(topic)]; tp != nil {
		return tp.queueLocked(id)
	}
	return nil
}

// findTopic returns a topic, or nil.
func (s *Store) findTopic(name string) *topic {
	s.table.mu.RLock()
	defer s.table.mu.RUnlock()
	return s.table.topics[name]
}

// queuesOf returns a copy of a topic's list of queues.
func (s *Store) queuesOf(tp *topic) []*Queue {
	s.table.mu.RLock()
	defer s.table.mu.RUnlock()
	return slices.Clone(tp.queues)
}

// All returns the queues in the order of their creation, in a slice that must not be modified.
func (s *Store) All() []*Queue {
	s.table.mu.RLock()
	defer s.table.mu.RUnlock()
	return slices.Clip(s.table.all)
}

// QueuesAfter returns a copy of All without the first known ones, and a channel that is closed when there are more.
func (s *Store) QueuesAfter(known int) ([]*Queue, <-chan struct{}) {
	t := &s.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.added == nil {
		t.added = make(chan struct{})
	}
	return slices.Clone(t.all[min(known, len(t.all)):]), t.added
}

// LightQueues returns the number of light queues.
func (s *Store) LightQueues() int {
	s.table.mu.RLock()
	defer s.table.mu.RUnlock()
	return s.table.light
}

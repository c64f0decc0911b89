package broker

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
)

// A turn is short, so that the consumers of a topic still get even shares.
const (
	turnSends = 16
	turnTime  = time.Second
)

// turns chooses the queue for a send that names none. The queues of a topic take turns, in which they get successive sends,
// so that those are forwarded in one request. In the first round a turn is one send, so that a few already reach all queues.
type turns struct {
	mu     sync.Mutex
	recent [1024]turn // by the hash of the topic; one that is displaced starts again at a random queue
}

type turn struct {
	topic  uint64 // its hash
	number int64  // counts the topic's turns
	left   int    // sends
	ends   time.Time
	first  int32 // the queue of turn 0
}

// queue returns one of a topic's queues.
func (t *turns) queue(topic string, queues int32) int32 {
	hash := xxhash.Sum64String(topic)
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	current := &t.recent[hash%uint64(len(t.recent))]
	switch {
	case current.topic != hash:
		*current = turn{topic: hash, first: rand.Int32N(queues)}
	case current.number < int64(queues), current.left == 0, now.After(current.ends):
		current.number++
		current.left = turnSends
		current.ends = now.Add(turnTime)
	}
	current.left--
	return int32((int64(current.first) + current.number) % int64(queues))
}

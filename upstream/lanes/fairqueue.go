package lanes

import (
	"container/list"
	"math"
	"slices"

	"github.com/sluicemq/sluice/upstream/streams"
)

// A class is what a scheduler knows about a stream.
type class struct {
	stream   string
	priority int // the greater goes first
	weight   int
}

func classOf(p *streams.Policy) class { return class{p.Name, p.Priority, max(p.Weight, 1)} }

// A fairQueue holds the entries that wait for a permit. The highest priority goes first; within it, the
// stream that has sent the fewest bytes for its weight; within that, the entry that has waited longest.
// It is guarded by the scheduler's lock.
type fairQueue struct {
	flows []*flow
	clock map[int]float64 // by priority: the served value of the flow that is furthest behind

	inFlight      int // batches that are not completed
	buffered      int // batches whose messages are still in memory
	bufferedBytes int64
}

// These limits apply to each of a scheduler's two queues. They bound goroutines and memory.
const (
	maxBatchesInFlight = 256
	maxBufferedBatches = 128
	maxBufferedBytes   = 8 << 20
)

// A flow is one stream in a fairQueue.
type flow struct {
	class
	served    float64   // bytes divided by weight
	preparing int64     // the part of inFlight whose first request is not sent yet
	inFlight  int64     // bytes
	waiting   list.List // of *entry
	// claims counts entries that have more to send. Without it a stream would lose its precedence
	// whenever all its forwarders are busy sending.
	claims int
}

func (f *flow) first() *entry { return f.waiting.Front().Value.(*entry) }

func (f *flow) precedes(other *flow) bool {
	return other == nil || f.priority > other.priority || f.priority == other.priority && f.served < other.served
}

// A slot is the place of an entry in a flow. The zero value is in none.
type slot struct {
	flow    *flow
	element *list.Element
}

// move puts e at the end of f, unless it is in f already. A nil f removes it.
func (s *slot) move(e *entry, f *flow) {
	if s.flow == f {
		return
	}
	if s.flow != nil {
		s.flow.waiting.Remove(s.element)
	}
	if *s = (slot{flow: f}); f != nil {
		s.element = f.waiting.PushBack(e)
	}
}

// flow returns the flow of a stream. Idle time earns it no credit.
func (q *fairQueue) flow(c class) *flow {
	at := slices.IndexFunc(q.flows, func(f *flow) bool { return f.class == c })
	if at < 0 {
		at, q.flows = len(q.flows), append(q.flows, &flow{class: c})
	}
	f := q.flows[at]
	f.served = max(f.served, q.clock[c.priority])
	return f
}

// next returns the flow that may send now, or nil. It may lead a busy flow by slack bytes.
func (q *fairQueue) next(slack int64) *flow {
	if q.inFlight >= maxBatchesInFlight || q.buffered >= maxBufferedBatches || q.bufferedBytes >= maxBufferedBytes {
		return nil
	}
	var first, ready *flow
	for _, f := range q.flows {
		if (f.claims > 0 || f.waiting.Len() > 0) && f.precedes(first) {
			first = f
		}
		if f.waiting.Len() > 0 && f.precedes(ready) {
			ready = f
		}
	}
	if ready == nil || ready.priority < first.priority || (ready.served-first.served)*float64(ready.weight) > float64(slack) {
		return nil
	}
	q.clock[first.priority] = first.served
	return ready
}

// forfeit ends the precedence of f over the waiting flows of its priority. The repeats of a refused message take
// much time and few bytes, so they would use it for minutes.
func (q *fairQueue) forfeit(f *flow) {
	for _, other := range q.flows {
		if other.priority == f.priority && other.waiting.Len() > 0 {
			f.served = max(f.served, other.served)
		}
	}
}

// bytesInFlight adds up the flows that have at least the given priority.
func (q *fairQueue) bytesInFlight(priority int) (bytes, preparing int64) {
	for _, f := range q.flows {
		if f.priority >= priority {
			bytes, preparing = bytes+f.inFlight, preparing+f.preparing
		}
	}
	return bytes, preparing
}

// waiting counts the entries that have at least the given priority.
func (q *fairQueue) waiting(priority int) (n int) {
	for _, f := range q.flows {
		if f.priority >= priority {
			n += f.waiting.Len()
		}
	}
	return n
}

func (q *fairQueue) empty() bool { return q.waiting(math.MinInt) == 0 }

// entries yields the waiting entries.
func (q *fairQueue) entries(yield func(*entry) bool) {
	for _, f := range q.flows {
		for e := f.waiting.Front(); e != nil; e = e.Next() {
			if !yield(e.Value.(*entry)) {
				return
			}
		}
	}
}

package kafka

import (
	"context"
	"fmt"
	"math"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/sched/longlock"
)

// A sequence numbers the records of one producer id in one partition.
type sequence struct {
	producerID int64
	epoch      int16
	next       int32
}

// sequences lends each sequence to one batch until its outcome is known. That batch thus stays its producer's last in
// the partition, which a broker remembers across restarts, and no source waits for the retry of another. All partitions
// share the producer ids, so an edge has only as many as it has had unanswered batches in one partition.
type sequences struct {
	adding longlock.Attempt // held while a producer id is requested
	given  *sync.Map        // has the producer ids that the destination has given to any session

	mu        sync.Mutex
	producers []sequence
	used      map[partition]int // number of producers
	idle      map[partition][]*sequence
}

// maxSequenced bounds the partitions in sequences, since a template can make any number of topics.
const maxSequenced = 1 << 16

// lend gives a batch a sequence, and asks the cluster for a producer id if none is free.
func (s *sequences) lend(ctx context.Context, c *cluster, b *batch) (err error) {
	for err == nil && !s.tryLend(b) {
		err = s.adding.Do(ctx, func() error {
			if s.tryLend(b) {
				return nil
			}
			return poll(ctx, c.timeout, underWay, func() error { return s.addProducer(ctx, c) })
		})
	}
	return err
}

// tryLend reports whether the batch has a sequence now.
func (s *sequences) tryLend(b *batch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.used == nil || len(s.used) > maxSequenced {
		s.producers, s.used, s.idle = nil, map[partition]int{}, map[partition][]*sequence{}
	}
	switch idle, used := s.idle[b.partition], s.used[b.partition]; {
	case b.sequence != nil:
	case len(idle) > 0:
		b.sequence, s.idle[b.partition] = idle[len(idle)-1], idle[:len(idle)-1]
	case used < len(s.producers):
		b.sequence, s.used[b.partition] = new(s.producers[used]), used+1
	}
	return b.sequence != nil
}

func (s *sequences) addProducer(ctx context.Context, c *cluster) error {
	response, err := await[*kmsg.InitProducerIDResponse](ctx, c.ask(ctx, kmsg.NewPtrInitProducerIDRequest()))
	if err == nil {
		err = errorOf(response.ErrorCode, nil)
	}
	if err != nil {
		return fmt.Errorf("cannot get a producer id: %w", err)
	}
	// A restored cluster gives out ids again, and would take one batch with such an id for a repeat of another.
	_, repeated := s.given.LoadOrStore(response.ProducerID, true)
	if repeated {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.producers = append(s.producers, sequence{producerID: response.ProducerID, epoch: response.ProducerEpoch})
	return nil
}

// release takes back the sequence of a batch that is stored, or of which no copy can be stored any more. Otherwise
// the broker could take the next batch for a repeat of that one.
func (s *sequences) release(b *batch) {
	if b.sequence == nil || hasCode(b.err, outOfSequence...) {
		return
	}
	if b.sent && b.err == nil {
		b.sequence.next = (b.sequence.next + b.count) & math.MaxInt32
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle[b.partition] = append(s.idle[b.partition], b.sequence)
}

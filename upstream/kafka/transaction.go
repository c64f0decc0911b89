package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A producer is the transactional producer of one source. The source's busy guards it.
type producer struct {
	name        string // its transactional id, and the key of its cursor
	coordinator string // address; empty if it must be looked up
	id          int64
	epoch       int16
	sequences   map[partition]int32 // nil until the id has been initialized
	open        bool                // a transaction may be open
}

// findCoordinator waits while the cluster creates its transaction log, which it does at the first request.
func (p *producer) findCoordinator(ctx context.Context, c *cluster) error {
	const transactions = 1
	err := poll(ctx, c.timeout, []*kerr.Error{kerr.CoordinatorNotAvailable}, func() error {
		response, err := await[*kmsg.FindCoordinatorResponse](ctx, c.ask(ctx, &kmsg.FindCoordinatorRequest{CoordinatorKey: p.name, CoordinatorType: transactions}))
		if err == nil {
			err = errorOf(response.ErrorCode, nil)
		}
		if err == nil {
			p.coordinator = addressOf(response.Host, response.Port)
		}
		return err
	})
	if hasCode(err, kerr.CoordinatorNotAvailable) {
		return errNoCoordinator
	}
	return err
}

var errNoCoordinator = errors.New("the cluster names no transaction coordinator")

// coordinate sends a request to the coordinator until that has done what must come first. check returns the error
// in a response.
func coordinate[R kmsg.Response](ctx context.Context, c *cluster, p *producer, request kmsg.Request, check func(R) error) (err error) {
	if p.coordinator == "" {
		err = p.findCoordinator(ctx, c)
	}
	if err == nil {
		err = poll(ctx, c.timeout, underWay, func() error {
			response, err := await[R](ctx, c.start(ctx, p.coordinator, request))
			if err != nil {
				return err
			}
			return check(response)
		})
	}
	if err != nil {
		p.coordinator = ""
		return fmt.Errorf("transactional id %s: %w", p.name, err)
	}
	return nil
}

// initialize fences all earlier requests under the producer's name, and returns when its last transaction has ended
// in all partitions. alone means that no other producer has used the name since p did, or recently if p is new.
func (p *producer) initialize(ctx context.Context, c *cluster, timeoutMillis int32) (alone bool, err error) {
	request := &kmsg.InitProducerIDRequest{TransactionalID: &p.name, TransactionTimeoutMillis: timeoutMillis, ProducerID: -1, ProducerEpoch: -1}
	err = coordinate(ctx, c, p, request, func(response *kmsg.InitProducerIDResponse) error {
		if response.ErrorCode != 0 {
			return errorOf(response.ErrorCode, nil)
		}
		// An initialization takes one epoch, and so does the abort of an open transaction.
		taken := int(response.ProducerEpoch) - int(p.epoch)
		alone = p.sequences == nil && response.ProducerEpoch == 0 ||
			p.sequences != nil && response.ProducerID == p.id && (taken == 1 || taken == 2 && p.open)
		p.id, p.epoch, p.sequences, p.open = response.ProducerID, response.ProducerEpoch, map[partition]int32{}, false
		return nil
	})
	return alone, err
}

// distrust makes the next initialization assume that another producer has used the name.
func (p *producer) distrust() { p.id = -1 }

// begin opens a transaction on the partitions of the batches. Those of a denied or unknown topic get its error.
func (p *producer) begin(ctx context.Context, c *cluster, batches []*batch) error {
	request := &kmsg.AddPartitionsToTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch}
	for _, b := range batches {
		i := slices.IndexFunc(request.Topics, func(t kmsg.AddPartitionsToTxnRequestTopic) bool { return t.Topic == b.topic })
		if i < 0 {
			i, request.Topics = len(request.Topics), append(request.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: b.topic})
		}
		if t := &request.Topics[i]; !slices.Contains(t.Partitions, b.index) {
			t.Partitions = append(t.Partitions, b.index)
		}
	}
	p.open = true
	return coordinate(ctx, c, p, request, func(response *kmsg.AddPartitionsToTxnResponse) (err error) {
		for _, t := range response.Topics {
			for _, added := range t.Partitions {
				switch failure := errorOf(added.ErrorCode, nil); {
				case hasCode(failure, kerr.TopicAuthorizationFailed) && t.Topic == CursorTopic:
					err = cmp.Or[error](err, forbid("the user may not write to the topic "+CursorTopic))
				case hasCode(failure, kerr.TopicAuthorizationFailed, kerr.UnknownTopicOrPartition):
					err = c.failed(partition{t.Topic, added.Partition}, failure)
					for _, b := range batches {
						if b.topic == t.Topic {
							b.err = err
						}
					}
					return err
				case !hasCode(failure, kerr.OperationNotAttempted):
					err = cmp.Or(err, failure)
				}
			}
		}
		return err
	})
}

// stamp completes the stamp of the producer's next batch for a partition.
func (p *producer) stamp(b *batch, s stamp) stamp {
	s.sequence, s.transactional = sequence{p.id, p.epoch, p.sequences[b.partition]}, true
	p.sequences[b.partition] = (s.next + b.count) & math.MaxInt32
	return s
}

// end commits or aborts the open transaction. After an error, its outcome is unknown.
func (p *producer) end(ctx context.Context, c *cluster, commit bool) error {
	request := &kmsg.EndTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit}
	return coordinate(ctx, c, p, request, func(response *kmsg.EndTxnResponse) error {
		p.open = p.open && response.ErrorCode != 0
		return errorOf(response.ErrorCode, nil)
	})
}

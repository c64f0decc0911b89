package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// An envelope is one produce request, which holds at most one batch of each partition.
type envelope struct {
	leader  string
	batches []*batch
	encoded [][]byte // of each batch
	bytes   int
	call    *call
}

// partitionOverhead bounds what a batch takes in a request besides itself and the name of its topic.
const partitionOverhead = 16

// A startFunc sends a request to the broker at an address.
type startFunc func(ctx context.Context, address string, request kmsg.Request) *call

// produce sends batches to their leaders, those of a partition in order, and sets their results. It returns the
// bytes that it has sent. transactionalID is nil outside a transaction.
func (c *cluster) produce(ctx context.Context, transactionalID *string, batches []*batch, start startFunc) (bytes int) {
	envelopes := c.pack(ctx, batches)
	for _, e := range envelopes {
		// The broker gives up on its replicas before the Meter gives up on the broker.
		request := &kmsg.ProduceRequest{TransactionID: transactionalID, Acks: -1, TimeoutMillis: int32(c.timeout.Milliseconds() * 3 / 4)}
		for n, b := range e.batches {
			i := slices.IndexFunc(request.Topics, func(t kmsg.ProduceRequestTopic) bool { return t.Topic == b.topic })
			if i < 0 {
				i, request.Topics = len(request.Topics), append(request.Topics, kmsg.ProduceRequestTopic{Topic: b.topic})
			}
			t := &request.Topics[i]
			t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: b.index, Records: e.encoded[n]})
		}
		e.call = start(ctx, e.leader, request)
		bytes += e.call.size
	}
	for _, e := range envelopes {
		response, err := await[*kmsg.ProduceResponse](ctx, e.call)
		for _, b := range e.batches {
			if b.sent, b.err = e.call.sent, err; err == nil {
				b.err = b.read(response)
			}
			b.err = c.failed(b.partition, b.err)
		}
	}
	return bytes
}

// pack assigns batches to requests, of which only one with a single batch exceeds maxProduceBytes. It leaves out all
// batches if one has no leader that can be reached.
func (c *cluster) pack(ctx context.Context, batches []*batch) (envelopes []*envelope) {
	leaders, next := map[partition]string{}, map[partition]int{}
	for _, b := range batches {
		if leaders[b.partition] != "" {
			continue
		}
		leader, err := c.leader(ctx, b.partition)
		if err == nil {
			_, err = c.connect(ctx, leader)
			err = c.failed(b.partition, err)
		}
		if leaders[b.partition] = leader; err != nil {
			for _, b := range batches {
				b.err = err
			}
			return nil
		}
	}
	for _, b := range batches {
		i, leader := next[b.partition], leaders[b.partition]
		encoded := b.encode(b.stamp)
		size := len(encoded) + len(b.topic) + partitionOverhead
		for i < len(envelopes) && (envelopes[i].leader != leader || envelopes[i].bytes+size > maxProduceBytes) {
			i++
		}
		if i == len(envelopes) {
			envelopes = append(envelopes, &envelope{leader: leader})
		}
		e := envelopes[i]
		e.batches, e.encoded = append(e.batches, b), append(e.encoded, encoded)
		e.bytes += size
		next[b.partition] = i + 1
	}
	return envelopes
}

// read takes the batch's result from a response.
func (b *batch) read(response *kmsg.ProduceResponse) error {
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if t.Topic != b.topic || p.Partition != b.index {
				continue
			}
			if b.end = p.BaseOffset + int64(b.count); len(p.ErrorRecords) > 0 {
				p.ErrorMessage = cmp.Or(p.ErrorRecords[0].ErrorMessage, p.ErrorMessage)
			}
			return errorOf(p.ErrorCode, p.ErrorMessage)
		}
	}
	return errIncomplete
}

// firstFailed returns the first batch with an error, or nil.
func firstFailed(batches []*batch) *batch {
	if i := slices.IndexFunc(batches, func(b *batch) bool { return b.err != nil }); i >= 0 {
		return batches[i]
	}
	return nil
}

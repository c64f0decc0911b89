package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/protocol"
)

// ErrExpired means that the broker no longer holds a popped message for this delivery: its invisible time
// has run out, it was already acknowledged, or retention has deleted it.
var ErrExpired = errors.New("the delivery has expired")

const (
	// maxAcksPerRequest bounds the size of one batch acknowledgement.
	maxAcksPerRequest = 512
	// maxAckSpan bounds the bit set of a batch, which has a bit for each offset since the start of the pop.
	maxAckSpan = 1 << 14
)

// Ack acknowledges messages, so that the broker does not deliver them again. It sends one request to each
// broker where it can. After an error, any of the messages may be delivered again; repeating the call is safe.
//
// Brokers accept an Ack that comes after the invisible time, and deliver the message again anyway.
// Ack still works after Close, until the client is closed.
func (p *PopConsumer) Ack(ctx context.Context, ms ...*Message) error {
	byBroker := map[popTarget][]receipt{}
	for i, m := range ms {
		r, err := p.receiptOf(m)
		if err != nil {
			return fmt.Errorf("cannot acknowledge message %d of %d: %w", i+1, len(ms), err)
		}
		byBroker[r.target()] = append(byBroker[r.target()], r)
	}
	var calls errgroup.Group
	calls.SetLimit(atOnce)
	for target, receipts := range byBroker {
		for batch := range slices.Chunk(receipts, maxAcksPerRequest) {
			calls.Go(func() error {
				if err := p.ack(ctx, target, batch); err != nil {
					return fmt.Errorf("cannot acknowledge messages of %s: %w", target, err)
				}
				return nil
			})
		}
	}
	return calls.Wait()
}

// ack acknowledges messages of one topic and broker, singly if the server lacks batches.
func (p *PopConsumer) ack(ctx context.Context, target popTarget, receipts []receipt) error {
	if len(receipts) > 1 {
		batches, rest := batchAcks(receipts)
		switch err := p.ackBatches(ctx, target, batches); {
		case err == nil:
			receipts = rest
		case !errors.Is(err, ErrUnsupported):
			return err
		}
	}
	var first error
	for _, r := range receipts {
		_, err := p.callWithReceipt(ctx, target, protocol.NewRequest(protocol.AckMessage, new(r.ackHeader()), nil))
		if err != nil && !errors.Is(err, ErrExpired) {
			return err
		}
		first = cmp.Or(first, err)
	}
	return first
}

func (p *PopConsumer) ackBatches(ctx context.Context, target popTarget, batches []protocol.BatchAck) error {
	if len(batches) == 0 {
		return nil
	}
	body, err := protocol.Marshal(&protocol.BatchAckRequest{BrokerName: target.broker, Acks: batches})
	if err != nil {
		return err
	}
	_, err = p.callWithReceipt(ctx, target, protocol.NewRequest(protocol.BatchAckMessage, nil, body))
	return err
}

// batchAcks makes one batch for each pop of a queue. rest are the receipts too far from the start of their pop.
func batchAcks(receipts []receipt) (batches []protocol.BatchAck, rest []receipt) {
	for _, r := range receipts {
		bit := r.Offset - r.Start
		if bit >= maxAckSpan {
			rest = append(rest, r)
			continue
		}
		i := slices.IndexFunc(batches, func(b protocol.BatchAck) bool {
			return b.PopTime == r.PopTime && b.StartOffset == r.Start && b.QueueID == r.QueueID && b.Retry[0] == r.Retry &&
				b.ReviveQueueID == r.ReviveQueueID && b.InvisibleTime == r.InvisibleTime
		})
		if i < 0 {
			i = len(batches)
			batches = append(batches, protocol.BatchAck{
				ConsumerGroup: r.group, Topic: r.topic, Retry: string(rune(r.Retry)), StartOffset: r.Start, QueueID: r.QueueID,
				ReviveQueueID: r.ReviveQueueID, PopTime: r.PopTime, InvisibleTime: r.InvisibleTime,
			})
		}
		b := &batches[i]
		b.Bits = append(b.Bits, make([]byte, max(int(bit/8)+1-len(b.Bits), 0))...)
		b.Bits[bit/8] |= 1 << (bit % 8)
	}
	return batches, rest
}

// ChangeInvisibleTime hides a received message for d from now: longer, to go on working on it, or shorter,
// to have it delivered again sooner. d may be 0 to 7 days.
//
// The broker issues a new receipt, which this call stores in m.Properties. Use this m for later calls, not
// an earlier copy, and do not use m from another goroutine during the call. If the invisible time has
// already run out, Sluice's broker responds with ErrExpired; Apache's delivers the message once more.
func (p *PopConsumer) ChangeInvisibleTime(ctx context.Context, m *Message, d time.Duration) error {
	if err := p.changeInvisibleTime(ctx, m, d); err != nil {
		return fmt.Errorf("cannot change the invisible time of a message: %w", err)
	}
	return nil
}

func (p *PopConsumer) changeInvisibleTime(ctx context.Context, m *Message, d time.Duration) error {
	if d < 0 || d > maxInvisibleTime {
		return fmt.Errorf("%v is not between 0 and %v", d, maxInvisibleTime)
	}
	r, err := p.receiptOf(m)
	if err != nil {
		return err
	}
	header := protocol.ChangeInvisibleTimeRequest{Ack: r.ackHeader(), InvisibleTime: d.Milliseconds()}
	resp, err := p.callWithReceipt(ctx, r.target(), protocol.NewRequest(protocol.ChangeMessageInvisibleTime, &header, nil))
	if err != nil {
		return err
	}
	var changed protocol.ChangeInvisibleTimeResponse
	if err := resp.DecodeHeader(&changed); err != nil {
		return err
	}
	// The broker now tracks the message alone, as a pop that starts at its offset.
	r.Start, r.PopTime, r.InvisibleTime, r.ReviveQueueID = r.Offset, changed.PopTime, changed.InvisibleTime, changed.ReviveQueueID
	r.attach(m)
	return nil
}

func (p *PopConsumer) receiptOf(m *Message) (receipt, error) {
	r, err := receiptOf(m)
	if err == nil && r.group != p.m.o.group {
		err = fmt.Errorf("it was received by group %s, not %s", r.group, p.m.o.group)
	}
	return r, err
}

func (r *receipt) target() popTarget { return popTarget{r.topic, string(r.BrokerName)} }

// callWithReceipt sends a request about popped messages to the broker that delivered them.
func (p *PopConsumer) callWithReceipt(ctx context.Context, target popTarget, cmd *protocol.Command) (*protocol.Command, error) {
	c := p.m.c
	ctx, cancel := withDefaultTimeout(ctx, c.o.CallTimeout)
	defer cancel()
	repeat := c.interrupted
	if cmd.RequestCode() == protocol.ChangeMessageInvisibleTime { // it replaces the receipt
		repeat = c.awaitsMaster
	}
	var resp *protocol.Command
	err := c.untilMaster(ctx, target.topic, repeat, func() error {
		addr, err := c.masterOf(ctx, target.topic, target.broker)
		if err == nil {
			resp, err = c.CallOK(ctx, addr, cmd)
		}
		return err
	})
	if hasCode(err, protocol.NoMessage) {
		err = fmt.Errorf("%w: %w", ErrExpired, err)
	}
	return resp, err
}

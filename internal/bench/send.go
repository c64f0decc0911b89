package bench

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// SendOptions configure Send.
type SendOptions struct {
	Target
	Count    int64 // messages in total
	Size     int64 // bytes of each body
	InFlight int   // unacknowledged requests per connection
	Batch    int   // messages per request
	Queues   int   // of the topic, if Send has to create it
}

func (o SendOptions) validate() error {
	if err := cmp.Or(o.Target.validate(),
		checkRange("--count", o.Count, 1, maxCount), checkRange("--size", o.Size, 1, maxBodyBytes),
		checkRange("--inflight", o.InFlight, 1, maxInFlight), checkRange("--batch", o.Batch, 1, maxBatch),
		checkRange("--queues", o.Queues, 1, maxQueues),
	); err != nil {
		return err
	}
	if o.Size*int64(o.Batch) > maxBodyBytes {
		return &OptionError{"--batch", fmt.Sprintf("%d bodies of %d bytes exceed the %d MiB of one request", o.Batch, o.Size, maxBodyBytes>>20)}
	}
	return nil
}

// Send sends o.Count messages to the queues of the topic in rotation, without retries. It returns an
// error unless all were acknowledged; the result then covers the responses that did arrive.
func Send(ctx context.Context, o SendOptions) (Result, error) {
	if err := o.validate(); err != nil {
		return Result{}, err
	}
	body, err := requestBody(int(o.Size), o.Batch)
	if err != nil {
		return Result{}, err
	}
	topic, err := o.topicConfig(ctx, int32(o.Queues))
	if err != nil {
		return Result{}, err
	}
	if topic.WriteQueueNums < 1 {
		return Result{}, fmt.Errorf("topic %s has no writable queue", o.Topic)
	}
	stats := make([]connStats, o.Conns)
	elapsed, err := o.measure(ctx, func(i int, c *conn) error {
		p := producer{
			options: &o, conn: c, stats: &stats[i], count: (o.Count + int64(i)) / int64(o.Conns),
			encoder: newSendEncoder(&o, body, int32(i), topic.WriteQueueNums),
		}
		return p.run()
	})
	result := summarize(stats, topic.WriteQueueNums, elapsed)
	for i := range stats {
		if reason := stats[i].firstRejection; reason != nil {
			return result, errors.Join(err, fmt.Errorf("%d of %d messages were rejected: %w", result.Rejected, o.Count, reason))
		}
	}
	return result, err
}

// A producer pipelines the requests of one connection. Each request in flight occupies a slot, whose
// index is its opaque, so responses may arrive in any order.
type producer struct {
	options *SendOptions
	conn    *conn
	encoder *sendEncoder
	stats   *connStats
	count   int64 // messages to send

	start time.Time
	slots []slot
	free  chan int32 // indexes into slots
}

type slot struct {
	sentAt   time.Duration // since start; published by the store to messages
	messages atomic.Int32  // 0 while the slot is free
}

func (p *producer) run() error {
	p.start, p.slots, p.free = time.Now(), make([]slot, p.options.InFlight), make(chan int32, p.options.InFlight)
	for i := range p.slots {
		p.free <- int32(i)
	}
	written := make(chan error, 1)
	go func() { written <- p.writeRequests() }()
	// A failed write fails the reader too, after it has counted the responses that were already sent.
	err := p.readResponses()
	close(p.free)
	_ = p.conn.Close() // unblocks the writer
	return cmp.Or(err, <-written)
}

// writeRequests flushes only when the buffer or the window is full, to send many requests per system call.
func (p *producer) writeRequests() error {
	out := bufio.NewWriterSize(p.conn, bufferBytes)
	for left := p.count; left > 0; {
		if len(p.free) == 0 {
			if err := out.Flush(); err != nil {
				return err
			}
		}
		opaque, ok := <-p.free
		if !ok {
			return nil
		}
		messages := min(left, int64(p.options.Batch))
		left -= messages
		p.slots[opaque].sentAt = time.Since(p.start)
		p.slots[opaque].messages.Store(int32(messages))
		if err := p.encoder.write(out, opaque, int(messages)); err != nil {
			return err
		}
	}
	return out.Flush()
}

func (p *producer) readResponses() error {
	for s := p.stats; s.messages+s.rejected < p.count; {
		response, err := p.conn.frames.skim()
		if err != nil {
			return err
		}
		if !response.isResponse() {
			continue
		}
		var messages int64
		if response.opaque >= 0 && int(response.opaque) < len(p.slots) {
			messages = int64(p.slots[response.opaque].messages.Swap(0))
		}
		switch code := protocol.ResponseCode(response.code); {
		case messages == 0:
			return unexpectedResponse(response.opaque)
		case code == protocol.Success:
			s.messages += messages
			s.bytes += messages * p.options.Size
			s.latency.add(time.Since(p.start) - p.slots[response.opaque].sentAt)
		default:
			s.rejected += messages
			if s.firstRejection == nil {
				s.firstRejection = &protocol.Error{Code: code, Remark: response.remark}
			}
		}
		p.free <- response.opaque
	}
	return nil
}

package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// How often a follower looks for a topic that is not there yet, and for new queues of one that is.
const lookForTopic, lookForQueues = time.Second, 10 * time.Second

// followLimit is what a follower takes of one queue before it is the next one's turn.
var followLimit = spool.Limit{Messages: 256, Bytes: 64 << 10}

// End is the position behind all that can be read of a topic now. It fails when the topic's
// permissions forbid reading.
func (p *Path) End(topic string) (Position, error) {
	n, err := p.readQueues(topic)
	end := make(Position, n)
	for id := range end {
		end[id] = p.o.Spool.Queue(topic, int32(id)).Max()
	}
	return end, err
}

// StoreTime returns that of a message, in ms since 1970, or -1 if the spool does not have it.
func (p *Path) StoreTime(topic string, queue int32, offset int64) int64 {
	q := p.o.Spool.LookupQueue([]byte(topic), queue)
	if q == nil || offset < q.Min() || offset >= q.Max() {
		return -1
	}
	return p.o.Spool.StoreTime(q, offset)
}

// readQueues are none of a topic that is not there.
func (p *Path) readQueues(topic string) (int, error) {
	t, ok := p.o.Engine.Topics().Get(topic)
	switch {
	case !ok:
		return 0, nil
	case !t.Readable:
		return 0, protocol.Errorf(protocol.NoPermission, "topic[%s] is not readable (perm %d)", topic, t.Perm)
	}
	return int(t.ReadQueueNums), nil
}

// A Follower has the functions that Follow calls. An error of theirs ends it.
type Follower struct {
	// Reserve (may be nil) is called with the bytes of each batch before they are copied into memory. It may wait.
	Reserve func(bytes int) error
	// Deliver gets each batch, which is of one queue, in order, as stored, and valid during the call.
	Deliver func(batch []message.Message) error
	// Moved (may be nil) is called when the place in a queue moves without a batch. It has jumped if the queue
	// does not have the offset from, and otherwise has passed records that no consumer gets.
	Moved func(queue int32, from, to int64, jumped bool)
}

// Follow delivers the messages of a topic from a position on, and waits for more until ctx ends or
// something fails; it returns why. A slow follower holds up nobody else, and misses what is removed
// meanwhile. The topic need not exist yet.
func (p *Path) Follow(ctx context.Context, topic string, from Position, with Follower) error {
	fo := &follower{spool: p.o.Spool, visible: p.o.Visible, Follower: with, grown: wake.NewSignal()}
	for ctx.Err() == nil {
		n, err := p.readQueues(topic)
		if err != nil {
			return err
		}
		if p.o.OnRead != nil {
			p.o.OnRead(topic)
		}
		fo.cover(topic, n, from)
		moved := false
		for _, at := range fo.places {
			before := at.next
			if err = fo.read(at); err == nil && len(fo.batch) > 0 {
				err = with.Deliver(fo.batch)
			}
			if err != nil {
				return err
			}
			moved = moved || at.next != before
		}
		if !moved {
			fo.wait(ctx)
		}
	}
	return context.Cause(ctx)
}

type follower struct {
	Follower
	spool   *spool.Spool
	visible spool.Filter
	places  []*place
	grown   wake.Signal
	records spool.Records
	copied  []byte
	batch   []message.Message
}

// A place is where a follower is in one queue.
type place struct {
	queue *spool.Queue
	next  int64
	watch spool.Watch
}

// cover adds the queues that are not followed yet.
func (f *follower) cover(topic string, queues int, from Position) {
	for id := len(f.places); id < queues; id++ {
		at := &place{queue: f.spool.Queue(topic, int32(id)), watch: spool.Watch{Grown: f.grown.Notify}}
		if id < len(from) {
			at.next = from[id]
		}
		f.places = append(f.places, at)
	}
}

// read makes the next batch of copies, so that no file of the log is held while it is delivered.
func (f *follower) read(at *place) (err error) {
	f.batch, f.copied = f.batch[:0], f.copied[:0]
	if cap(f.copied) > 2*followLimit.Bytes { // grown for one large message
		f.batch, f.copied = nil, nil
	}
	r := f.spool.Read(at.queue, at.next, followLimit, f.visible, &f.records)
	defer f.records.Release()
	from := at.next
	if at.next = r.Next; r.Status == spool.OffsetOverflowBadly {
		at.next = r.Min // the position is of another life of the queue: nothing here has been seen
	}
	if f.Moved != nil && at.next != from && f.records.Len() == 0 {
		f.Moved(at.queue.ID(), from, at.next, r.Status != spool.NoMatchedMessage)
	}
	size := f.records.Bytes()
	if size > 0 && f.Reserve != nil {
		if err := f.Reserve(size); err != nil {
			return err
		}
	}
	f.copied = slices.Grow(f.copied, size)
	f.records.Each(func(record []byte) bool {
		from := len(f.copied)
		f.copied = append(f.copied, record...)
		f.batch = append(f.batch, message.Message{Topic: at.queue.Topic()})
		err = message.Decode(f.copied[from:], &f.batch[len(f.batch)-1])
		return err == nil
	})
	if err = cmp.Or(err, f.records.Err(), r.Err); err != nil {
		return fmt.Errorf("read queue %d of %s: %w", at.queue.ID(), at.queue.Topic(), err)
	}
	return nil
}

// wait returns when there may be more to read.
func (f *follower) wait(ctx context.Context) {
	if cap(f.copied) > followLimit.Bytes/8 { // an idle follower keeps little
		f.batch, f.copied = nil, nil
	}
	patience := lookForTopic
	for _, at := range f.places {
		patience = lookForQueues
		if !at.queue.Watch(at.next, &at.watch) {
			f.grown.Notify()
		}
	}
	wake.SleepOr(ctx, patience, f.grown)
	for _, at := range f.places {
		at.queue.Unwatch(&at.watch)
	}
}

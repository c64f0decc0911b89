package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A PutResult says where a message of a Put stands.
type PutResult struct {
	UniqueKey      string
	QueueID        int32
	QueueOffset    int64
	PhysicalOffset int64
	// Level is how safe the message is, Wanted how safe the Gate wants it. Level is less when
	// the message is stored and no upstream has acknowledged it in time.
	Level, Wanted protocol.Level
}

// putter stores messages for doors other than remoting.
type putter struct {
	admission
	spool    *spool.Spool
	counters *Counters
	stats    *stats.Table
	log      *slog.Logger
	batches  sync.Pool // of *spool.Batch
}

// put stores messages of one topic together, in one segment. When it returns nil
// all of them have the level that their results say; when it returns an error with a code that refuses (13,
// 16, 17, 29) none was taken; any other error leaves the fate of all of them
// unknown, and sending them again with the same unique keys is right. Messages
// with a negative QueueID go together to a queue that the engine chooses. reserve
// lets them into a store that is at its limit.
func (p *putter) put(ctx context.Context, topicName string, from netip.AddrPort, messages []message.Message, reserve bool) ([]PutResult, error) {
	batch := p.batches.Get().(*spool.Batch)
	defer func() { batch.Reset(); p.batches.Put(batch) }()
	if reserve {
		batch.UseReserve()
	}
	began := time.Now()
	results, err := p.stageAll(batch, topicName, from, messages, reserve)
	if err == nil {
		err = batch.Join()
	}
	if err == nil && len(messages) > 0 {
		err = p.store(ctx, batch, Send{Topic: topicName, Count: len(messages), Copies: batch.Len() - len(messages), Owed: reserve}, results)
	}
	if err != nil {
		p.counters.refused.Add(int64(len(messages)))
		return nil, storeError(err)
	}
	for i := range results {
		r := batch.Result(i)
		results[i].QueueOffset, results[i].PhysicalOffset = r.QueueOffset, r.PhysicalOffset
	}
	p.counters.puts.add(time.Since(began), len(messages))
	p.counters.stored.Add(int64(len(messages)))
	p.counters.storedBytes.Add(int64(batch.Size()))
	p.stats.Topic(topicName).Stored.Add(int64(len(messages)), int64(batch.Size()), 1)
	return results, nil
}

// store appends a batch that is one send, waits for its level and notes that in results.
func (p *putter) store(ctx context.Context, batch *spool.Batch, send Send, results []PutResult) error {
	began := time.Now()
	if send = p.appendOne(ctx, batch, send); send.Err != nil {
		return send.Err
	}
	level, err := secure(ctx, p.spool, batch, []Send{send})
	if err != nil {
		return err
	}
	for i := range results {
		results[i].Level, results[i].Wanted = level, send.Wanted
		if send.Wanted != protocol.LevelUpstream {
			continue
		}
		q, _ := batch.Record(i)
		if q.Topic() == message.TopicWheelTimer { // no upstream gets it before it is due
			results[i].Wanted = protocol.LevelFlushed
		} else if at := batch.Result(i).QueueOffset; p.gate.Confirm(ctx, q, at, at+1, began.Add(send.Patience)) {
			results[i].Level = protocol.LevelUpstream
		}
	}
	return nil
}

// singleSends saves an allocation: what is handed to an interface is on the heap.
var singleSends = sync.Pool{New: func() any { return new([1]Send) }}

func (p *putter) appendOne(ctx context.Context, batch *spool.Batch, send Send) Send {
	one := singleSends.Get().(*[1]Send)
	defer singleSends.Put(one)
	if one[0] = send; p.gate == nil {
		appendAll(p.spool, batch, one[:])
	} else {
		p.gate.Append(ctx, batch, one[:])
	}
	return one[0]
}

// release stores messages that were set aside, or are to be read again, in the topics
// that they name, complete as they are; those that ask for later delivery are set aside.
// When it returns nil all of them are durable; on an error none is. A message whose topic
// was deleted goes with it.
func (p *putter) release(ctx context.Context, messages []message.Message) error {
	end, err := p.append(messages)
	if err != nil {
		return err
	}
	return p.spool.WaitDurable(ctx, end)
}

// replace is release for messages that keep a file of the log from being deleted. There is
// still room for them where the others have used up theirs.
func (p *putter) replace(ctx context.Context, messages []message.Message) error {
	end, err := p.appendBy((*spool.Batch).ReplaceOlder, messages)
	if err != nil {
		return err
	}
	return p.spool.WaitDurable(ctx, end)
}

// append is release without the wait: the messages are durable once the log is up to end.
func (p *putter) append(messages []message.Message) (end int64, err error) {
	return p.appendBy((*spool.Batch).UseReserve, messages)
}

func (p *putter) appendBy(permission func(*spool.Batch), messages []message.Message) (end int64, err error) {
	batch := p.batches.Get().(*spool.Batch)
	defer func() { batch.Reset(); p.batches.Put(batch) }()
	stored := make([]tally, 0, len(messages))
	permission(batch) // until they are out, the files that they wait in stay
	for _, m := range messages {
		before := batch.Size()
		if err := p.stageReleased(batch, &m); err != nil {
			return 0, fmt.Errorf("release a message to %s: %w", m.Topic, err)
		}
		if size := batch.Size() - before; size > 0 {
			stored = append(stored, tally{in: p.stats.Topic(m.Topic), messages: 1, bytes: int64(size), requests: 1})
		}
	}
	if batch.Len() == 0 {
		return 0, nil
	}
	if err := batch.Join(); err != nil {
		return 0, err
	}
	if err = p.appendOne(context.Background(), batch, Send{Count: batch.Len(), Owed: true}).Err; err != nil {
		return 0, err
	}
	for _, t := range stored {
		t.in.Stored.Add(t.messages, t.bytes, t.requests)
	}
	return batch.End(), nil
}

func (p *putter) stageReleased(batch *spool.Batch, m *message.Message) error {
	topic, ok := p.topics.Get(m.Topic)
	if !ok && (strings.HasPrefix(m.Topic, message.RetryPrefix) || strings.HasPrefix(m.Topic, message.DeadLetterPrefix)) {
		var err error
		if topic, err = p.topics.Ensure(topics.ReadWrite(m.Topic, 1)); err != nil {
			return err
		}
	} else if !ok {
		return p.dropHomeless(m)
	}
	m.Topic, m.StoreHost = topic.Name, p.storeHost
	if m.QueueID < 0 || m.QueueID >= max(topic.WriteQueueNums, topic.ReadQueueNums) {
		m.QueueID = rand.Int32N(max(topic.WriteQueueNums, 1))
	}
	m.Properties = slices.Clip(m.Properties) // who sets it aside appends to them
	t, err := traitsOf(m, m.Properties)      // whatever the limit is now, it was within that of its time
	if err != nil {
		return err
	}
	local, err := p.setAside(m, t)
	if err == nil && local != nil {
		_, err = batch.Add(p.spool.Queue(local.Topic, local.QueueID), local)
	}
	if err != nil {
		return err
	}
	p.delays.restoreLevel(m)
	q := p.spool.Queue(m.Topic, m.QueueID)
	_, err = p.add(batch, q, m, t)
	if coded := (*protocol.Error)(nil); t.light && errors.As(err, &coded) { // others wait behind it
		p.log.Warn("message released without its light queues", "topic", m.Topic, "err", err)
		_, err = batch.AddLight(q, m, nil)
	}
	return err
}

// stageAll adds the messages to batch in their order, and then the local copies of delayed ones.
func (p *putter) stageAll(batch *spool.Batch, topicName string, from netip.AddrPort, messages []message.Message, reserve bool) ([]PutResult, error) {
	results := make([]PutResult, len(messages))
	chosen := int32(-1)
	var m message.Message // with props used again and again: the batch takes copies
	var props []byte
	var copies []*message.Message
	for i := range messages {
		m = messages[i]
		choose := m.QueueID < 0
		if choose {
			m.QueueID = chosen
		}
		topic, queueID, err := p.admit([]byte(topicName), []byte(message.TopicAutoCreate), m.QueueID, 0, false)
		if err != nil {
			return nil, err
		}
		if choose {
			chosen = queueID
		}
		m.Topic, m.QueueID, m.BornHost, m.StoreHost = topic.Name, queueID, from, p.storeHost
		var local *message.Message
		if results[i], local, err = p.stage(batch, &m, props[:0], reserve); err != nil {
			return nil, err
		}
		if props = m.Properties; local != nil {
			copies = append(copies, local)
		}
	}
	for _, local := range copies {
		if _, err := batch.Add(p.spool.Queue(local.Topic, local.QueueID), local); err != nil {
			return nil, err
		}
	}
	return results, nil
}

func (p *putter) stage(batch *spool.Batch, m *message.Message, props []byte, reserve bool) (_ PutResult, local *message.Message, _ error) {
	inspect := p.inspect
	if reserve { // it was within the limit of its time
		inspect = traitsOf
	}
	t, err := inspect(m, m.Properties)
	if err != nil {
		return PutResult{}, nil, err
	}
	m.Properties = p.stamp(props, m.Properties, t)
	key, ok := message.Property(m.Properties, message.PropertyUniqueKey)
	if !ok && !reserve { // the caller is told the key, so there must be one
		return PutResult{}, nil, storeError(message.ErrPropertiesTooLong)
	}
	result := PutResult{UniqueKey: string(key), QueueID: m.QueueID}
	if local, err = p.setAside(m, t); err != nil {
		return PutResult{}, nil, err
	}
	_, err = p.add(batch, p.spool.Queue(m.Topic, m.QueueID), m, t)
	return result, local, storeError(err)
}

package broker

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/sluicemq/sluice/broker/internal/counters"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/unread"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// producePath stores messages from every source: remoting sends (send.go), other inputs and replies
// (put.go), forwarded batches (unloading.go), and timers, retries and transactions (release.go).
// Each source borrows a staging and takes the same steps:
//
//	admit            find or create the topic, and select the queue
//	staging.request  validate and encode the messages of one request with staging.stage, which leaves out repeats
//	staging.append   write all staged requests to the log, through the Gate if there is one
//	staging.wait     wait for the commit
//
// It is safe for concurrent use.
type producePath struct {
	admission
	spool    *spool.Spool
	counters *counters.Set
	stats    *stats.Table
	log      *slog.Logger
	budget   *membudget.Budget
	cursors  *landing.Table
	leaders  *leaderSender
	pools    [len(stagingClasses)]sync.Pool // of *staging

	deleting    sync.RWMutex                                  // locked while the spool deletes a topic; see deletion.go
	deleteTopic func(topic string, remove func() error) error // Options.DeleteTopic

	admitForwarded func(topic string) error // Options.AdmitForwarded
	unread         *unread.Watch
	waiting        waitingEdges

	deduplicate bool // Options.Deduplicate
	replicated  bool
	elected     bool // Replication.Elected
}

// A staging holds the encoded requests of one append, and all scratch memory that they need. It is
// borrowed only until the responses are built, so an idle connection holds none of this memory.
type staging struct {
	*producePath
	batch spool.Batch
	sends []Send // one for each staged request

	message message.Message    // input of stage; a field, so that it is not allocated per message
	traits  traits             // of message
	props   []byte             // backs message.Properties
	extra   []byte             // backs stageOptions.extra
	copies  []*message.Message // local copies of the current request's delayed messages, and its placeholders
	burst   sendBurst
	mapping *topics.Mapping // of the topic of a Put

	claims   landing.Claims
	slots    map[string]landing.ID // see slotCursor
	repeats  repeats
	index    int    // of the current message in its request
	unmarked []byte // backs the result of withoutMark

	unprioritized []byte // backs properties from which applyPriority has removed the priority

	queueTopic string
	queues     []*spool.Queue // of queueTopic by id; they stay valid when the topic is deleted
	statsTopic string
	topicStats *stats.Topic

	peak int // largest batch size so far, in bytes
}

// stagingClasses are the largest batch sizes, in bytes, of the stagings in each pool. With one pool,
// small bursts would keep the buffers of large ones alive outside the memory budget.
var stagingClasses = [...]int{16 << 10, 128 << 10, 1 << 20, 6 << 20}

// poolFor returns the pool of stagings for size bytes, or nil if they are too large to keep.
func (p *producePath) poolFor(size int) *sync.Pool {
	for i, limit := range stagingClasses {
		if size <= limit {
			return &p.pools[i]
		}
	}
	return nil
}

// borrow returns an empty staging for about size bytes of records. The caller must recycle it.
func (p *producePath) borrow(size int) *staging {
	if pool := p.poolFor(size); pool != nil {
		if s, ok := pool.Get().(*staging); ok {
			return s
		}
	}
	return &staging{producePath: p}
}

// recycle ends the use of s.
func (s *staging) recycle() {
	s.reset()
	if pool := s.poolFor(s.peak); pool != nil {
		pool.Put(s)
	} else {
		s.batch = spool.Batch{} // a stale pointer to s must not keep it while the next large request allocates
	}
}

// grow makes space for f at once. Growing step by step would leave several times as much garbage.
func (s *staging) grow(f footprint) {
	s.peak = max(s.peak, s.batch.Size()+f.records)
	membudget.Allocate(f.memory(), func() { s.batch.Grow(f.messages, f.records) })
}

// forgetRequest drops the references to the buffer of the last request.
func (s *staging) forgetRequest() {
	s.message, s.traits, s.burst.header = message.Message{}, traits{}, protocol.SendMessageRequest{}
}

// reset empties s.
func (s *staging) reset() {
	s.batch.Reset()
	s.burst.reset()
	s.claims.Reset()
	s.repeats.truncate(0)
	s.sends = s.sends[:0]
	s.forgetRequest()
}

var errStagingPanicked = errors.New("staging panicked")

// request calls stageAll, which stages the messages of one request, and makes them a group that is
// stored whole or not at all. topic is the topic that the producer named. On an error or a panic
// nothing stays staged. The result is valid until the next call, and nil if no message was staged.
func (s *staging) request(topic string, stageAll func() error) (send *Send, err error) {
	before, count, repeats := s.batch.Len(), 0, s.repeats.len()
	s.index = 0
	s.claims.Begin(s.cursors)
	s.batch.BeginGroup()
	err = errStagingPanicked
	defer func() {
		s.peak = max(s.peak, s.batch.Size())
		if _, err = s.batch.EndGroup(err); err == nil && count > 0 {
			s.sends = append(s.sends, Send{})
			send = &s.sends[len(s.sends)-1]
			send.Topic, send.First, send.Count, send.Copies = topic, before, count, len(s.copies)
		}
		if err != nil {
			s.claims.Drop()
			s.repeats.truncate(repeats)
		}
		clear(s.copies)
		s.copies = s.copies[:0]
	}()
	if err := stageAll(); err != nil {
		return nil, err
	}
	count = s.batch.Len() - before
	return nil, s.addCopies()
}

// append writes the staged requests to the log and sets the outcome of each in s.sends.
// A Gate may wait for free space until ctx ends.
func (s *staging) append(ctx context.Context) {
	defer s.claims.Reset() // after a panic
	if len(s.sends) > 0 {
		s.write(ctx)
		s.settle()
	}
}

func (s *staging) write(ctx context.Context) {
	if s.gate != nil {
		s.gate.Append(ctx, &s.batch, s.sends)
		return
	}
	failed := commit.Append(s.spool, &s.batch, 0, s.batch.Len()) != nil
	for i := range s.sends {
		send := &s.sends[i]
		if send.Wanted = send.UsualLevel(s.spool); failed { // each record has its own result
			send.Err = s.batch.Result(send.First).Err
		}
	}
}

// wait waits for the commit of the appended requests if any of them needs a flush or a broker's slaves,
// and returns the level that all of them then have. The spool flushes the others in the background.
func (s *staging) wait(ctx context.Context) (protocol.Level, error) {
	if s.repeats.len() > 0 { // their first records are anywhere before the end, and are read next
		s.counters.Repeated.Add(int64(s.repeats.len()))
		return protocol.LevelFlushed, commit.WaitForResponse(ctx, s.spool, s.spool.End(), commit.Flushed)
	}
	rule, waits := s.commitRule()
	level := protocol.LevelWritten
	if rule == commit.Flushed {
		level = protocol.LevelFlushed
	}
	if !waits {
		return level, nil
	}
	return level, commit.WaitForResponse(ctx, s.spool, s.batch.End(), rule)
}

// commitRule returns the strictest rule that an appended request needs, and whether any needs one.
func (s *staging) commitRule() (rule commit.Rule, waits bool) {
	for i := range s.sends {
		send := &s.sends[i]
		if send.Err == nil && send.Wanted >= protocol.LevelFlushed {
			return commit.Flushed, true
		}
		waits = waits || send.Err == nil && !send.NoWait
	}
	return commit.AsConfigured, waits && s.replicatedBroker() // under FlushAsync, as Apache's SYNC_MASTER with ASYNC_FLUSH
}

// replicatedBroker reports whether the store is replicated and the engine is not a sidecar's. A sidecar's
// levels say what a send waits for, and its code 12 means "flushed, but not yet upstream".
func (p *producePath) replicatedBroker() bool {
	return p.replicated && p.gate == nil && !p.delays.forward
}

// queue returns a queue of the spool. Consecutive messages mostly share a topic, so it caches one topic.
func (s *staging) queue(topic string, id int32) *spool.Queue {
	if topic != s.queueTopic {
		clear(s.queues)
		s.queueTopic, s.queues = topic, s.queues[:0]
	}
	for int(id) >= len(s.queues) {
		s.queues = append(s.queues, nil)
	}
	if s.queues[id] == nil {
		s.queues[id] = s.spool.Queue(topic, id)
	}
	return s.queues[id]
}

// statsOf returns the statistics of a topic, and caches them like queue.
func (s *staging) statsOf(topic string) *stats.Topic {
	if s.topicStats == nil || topic != s.statsTopic || s.topicStats.Gone() {
		s.statsTopic, s.topicStats = topic, s.stats.Topic(topic)
	}
	return s.topicStats
}

// A tally sums up consecutive requests that were stored in one topic.
type tally struct {
	in                        *stats.Topic
	messages, bytes, requests int64
}

// count adds a tally to the statistics of its topic and of the broker.
func (p *producePath) count(t tally) {
	if t.in != nil {
		t.in.Stored.Add(t.messages, t.bytes, t.requests)
		p.counters.Stored.Add(t.messages)
		p.counters.StoredBytes.Add(t.bytes)
	}
}

package broker

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// release stores messages that the broker accepted earlier in the topics that they name, and waits
// for the commit: revived pops, for example. It stores all of them or none. Messages that ask for a
// delay are diverted again, and those whose topic does not exist are dropped.
//
// They may exceed the store's size limit, because the files that hold the originals can be deleted
// only afterwards.
func (p *producePath) release(ctx context.Context, messages []message.Message) error {
	end, err := p.appendReleased(messages, nil, (*spool.Batch).UseReserve)
	if err != nil {
		return err
	}
	return commit.Wait(ctx, p.spool, end, commit.AsConfigured)
}

// releaseForResponse is release for a client's request. It does not outlast a suspension of the spool.
func (p *producePath) releaseForResponse(ctx context.Context, messages []message.Message) error {
	end, err := p.appendReleased(messages, nil, (*spool.Batch).UseReserve)
	if err != nil {
		return err
	}
	return commit.WaitForResponse(ctx, p.spool, end, commit.AsConfigured)
}

// releaseDue is release for delayed messages that are due.
func (p *producePath) releaseDue(ctx context.Context, messages []message.Message) error {
	return p.commitSurvivors(ctx, messages, nil, (*spool.Batch).UseReserve)
}

// replace is releaseDue for copies of messages that keep a log file from being deleted. They have a
// larger reserve, so they still fit when other released messages have used up theirs.
func (p *producePath) replace(ctx context.Context, messages []message.Message) error {
	return p.commitSurvivors(ctx, messages, nil, (*spool.Batch).ReplaceOlder)
}

// A marker returns the marks with which a message is released. With a nil marker it gets none.
type marker = func(*message.Message) [2]landing.Mark

// delayMarks is delay.Options.Marks.
type delayMarks struct{ *Broker }

// Store is releaseDue or replace with marks.
func (d delayMarks) Store(ctx context.Context, messages []message.Message, marksOf marker, replace bool) error {
	if replace {
		return d.produce.commitSurvivors(ctx, messages, marksOf, (*spool.Batch).ReplaceOlder)
	}
	return d.produce.commitSurvivors(ctx, messages, marksOf, (*spool.Batch).UseReserve)
}

// releaseNoWait is releaseDue for transactions, which wait for the commit of end themselves.
func (p *producePath) releaseNoWait(messages []message.Message) (end int64, err error) {
	return p.appendSurvivors(messages, nil, (*spool.Batch).UseReserve)
}

func (p *producePath) commitSurvivors(ctx context.Context, messages []message.Message, marksOf marker, reserve func(*spool.Batch)) error {
	end, err := p.appendSurvivors(messages, marksOf, reserve)
	if err != nil {
		return err
	}
	return commit.Wait(ctx, p.spool, end, commit.AsConfigured)
}

func (p *producePath) appendReleased(messages []message.Message, marksOf marker, reserve func(*spool.Batch)) (end int64, err error) {
	size := footprintOf(messages)
	s := p.borrow(size.records)
	defer s.recycle()
	s.grow(size)
	reserve(&s.batch)
	stored := make([]tally, 0, len(messages))
	send, err := s.request("", func() error {
		for i := range messages {
			before := s.batch.Size()
			s.message = messages[i]
			if err := s.stageReleased(marksOf); err != nil {
				return fmt.Errorf("release a message to %s: %w", s.message.Topic, err)
			}
			if size := s.batch.Size() - before; size > 0 {
				stored = append(stored, tally{in: s.statsOf(s.message.Topic), messages: 1, bytes: int64(size), requests: 1})
			}
		}
		return nil
	})
	if send == nil {
		return 0, err
	}
	send.Owed = true
	if s.append(context.Background()); send.Err != nil {
		return 0, send.Err
	}
	for _, t := range stored { // the broker's own counters had them when they were accepted
		t.in.Stored.Add(t.messages, t.bytes, t.requests)
	}
	return s.batch.End(), nil
}

// stageReleased stages s.message for its topic as that is now, or drops it if the topic is gone.
func (s *staging) stageReleased(marksOf marker) (err error) {
	m := &s.message
	topic, ok := s.topics.Get(m.Topic)
	if !ok {
		if !isGroupTopic(m.Topic) {
			return s.dropHomeless(m)
		}
		if topic, err = s.topics.Ensure(topics.ReadWrite(m.Topic, 1)); err != nil {
			return err
		}
	}
	m.Topic = topic.Name
	if m.QueueID < 0 || m.QueueID >= max(topic.WriteQueueNums, topic.ReadQueueNums) {
		m.QueueID = rand.Int32N(max(topic.WriteQueueNums, 1))
	}
	if topic.Mapping != nil && !s.placeReleased(topic.Mapping) {
		return nil
	}
	o := stageOptions{kind: releasedMessage}
	if marksOf != nil {
		o.marks = marksOf(m)
	}
	return s.stage(&o)
}

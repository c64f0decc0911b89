package lanes

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/template"
)

// A permit is issued for an estimated size, but its batch has at least one whole message.
func TestLargeMessagesOfManyQueuesAreNotAllCopiedAtOnce(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T, s *site) {
		const topics, size = 8, maxBufferedBytes / 2
		s.segment = 4 * size
		s.reading = func(read reader) reader { // all permits are issued before the first size is known
			return func(q *spool.Queue, from int64, limit spool.Limit, f spool.Filter, into *spool.Records) spool.ReadResult {
				time.Sleep(time.Millisecond)
				return read(q, from, limit, f, into)
			}
		}
		s.core.bandwidth = bodyBytes // a second for each message
		s.start()
		core := s.plan.Load().schedulers["core"]
		core.mu.Lock()
		core.window.Update(size, topics*size, time.Second) // the window has space for all
		core.mu.Unlock()
		var b spool.Batch
		for i := range topics {
			_, err := b.Add(s.spool.Queue(strconv.Itoa(i), 0), &message.Message{Body: make([]byte, size)})
			s.must(err)
		}
		s.must(s.spool.Append(&b))
		s.must(s.spool.WaitDurable(t.Context(), b.End()))
		pass(500 * time.Millisecond)
		want(t, "messages in memory", s.core.seen().attempts, 2)
		s.drained()
		want(t, "messages sent", s.core.seen().attempts, topics)
		want(t, "messages stored", s.core.seen().stored, topics)
	})
}

// putSized stores one message with a body of each size.
func (s *site) putSized(topic string, sizes ...int) {
	var b spool.Batch
	for _, size := range sizes {
		_, err := b.Add(s.spool.Queue(topic, 0), &message.Message{Body: make([]byte, size)})
		s.must(err)
	}
	s.must(s.spool.Append(&b))
	s.must(s.spool.WaitDurable(s.t.Context(), b.End()))
}

func TestOutputOfATemplateBeyondItsLimitIsADeadLetter(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		const copies = 4096
		s.settings.Rules[0].Body = strings.Repeat("{body}", copies)
		s.start()
		s.putSized("t", 1, template.MaxBody/copies+1, template.MaxBody/copies, 1)
		s.drained()
		want(t, "parked", s.lane("t").Parked, 1)
		want(t, "forwarded", s.lane("t").Forwarded, 3)
	})
}

// Small messages get small permits, whatever a template makes of them.
func TestTemplatesOfManyQueuesAreNotAllFilledInAtOnce(t *testing.T) {
	fixture.Slow(t)
	const topics, copies, size = 8, 4096, maxBufferedBytes / 2
	for name, send := range map[string]func(s *site, topic string){
		"from queues": func(s *site, topic string) { s.putSized(topic, size/copies, size/copies) },
		"sent again": func(s *site, topic string) {
			letters := []message.Message{{Topic: topic, Body: make([]byte, size/copies)}, {Topic: topic, QueueOffset: 1, Body: make([]byte, size/copies)}}
			go func() {
				if n, err := s.Resend(s.t.Context(), "core", letters, deadletters.FirstAttempt); n != len(letters) {
					s.t.Errorf("%d letters were accepted: %v", n, err)
				}
			}()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				s.settings.Rules[0].Body = strings.Repeat("{body}", copies)
				s.core.bandwidth = bodyBytes // a second for each message
				s.start()
				core := s.plan.Load().schedulers["core"]
				core.mu.Lock()
				core.window.Update(size, 2*topics*size, time.Second) // the window has space for all
				core.mu.Unlock()
				for i := range topics {
					send(s, strconv.Itoa(i))
				}
				pass(500 * time.Millisecond)
				within(t, "messages in memory", s.core.seen().attempts, 1, 2)
				pass(time.Minute)
				want(t, "batches", s.core.seen().attempts, 2*topics)
				want(t, "messages stored", s.core.seen().stored, 2*topics)
			})
		})
	}
}

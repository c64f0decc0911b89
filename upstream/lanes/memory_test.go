package lanes

import (
	"strconv"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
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

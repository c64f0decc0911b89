package upstream

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/protocol/message"
)

// settle keeps account of a flight that began at some time: published are its messages that left.
// One that is stored as new though it was sent before is a double if the stream had forgotten it.
func (s *NATS) settle(ctx context.Context, c *natsConn, a *deliveryState, f *flight, subject string, published []message.Message, began time.Time) {
	if len(published) == 0 {
		return
	}
	again := countBelow(published, a.Sent)
	s.resent.Add(uint64(again))
	outcomes := f.outcomes[:len(published)]
	if i := slices.IndexFunc(outcomes[:again], outcome.maybeNew); i >= 0 {
		from := published[i].QueueOffset
		switch {
		case i > 0 && outcomes[i-1] == storedBefore && outcomes[i] == storedOnce:
			// The stream remembers an older one: this is where the first attempt had ended.
			a.Sent, a.inherited, a.since = from, 0, began
		case from < a.inherited, time.Since(a.since) >= s.window(ctx, c, subject):
			a.reportDuplicates(from, CauseWindow)
		}
	}
	if again == 0 {
		a.since = began
	}
	for len(outcomes) > 0 && outcomes[len(outcomes)-1] == notStored {
		outcomes = outcomes[:len(outcomes)-1]
	}
	if len(outcomes) > 0 {
		a.Sent = max(a.Sent, offsetAfter(published[:len(outcomes)]))
	}
}

func (o outcome) maybeNew() bool { return o == storedOnce || o == unanswered }

// window is how long the stream of a subject remembers message ids. When it does not say, that
// is what it said last, or 0.
func (s *NATS) window(ctx context.Context, c *natsConn, subject string) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, s.o.AckTimeout)
	defer cancel()
	js, err := jetstream.New(c.nc)
	name := s.o.Stream
	if err == nil && name == "" {
		name, err = js.StreamNameBySubject(ctx, subject)
	}
	var stream jetstream.Stream
	if err == nil {
		stream, err = js.Stream(ctx, name)
	}
	if err != nil {
		s.logger.Debug("duplicate window not learned", "stream", name, "err", err)
		return time.Duration(s.lastWindow.Load())
	}
	window := stream.CachedInfo().Config.Duplicates
	s.lastWindow.Store(int64(window))
	return window
}

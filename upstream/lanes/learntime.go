package lanes

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A batch gets its times when it is read, and keeps them once a server may have it. So while an upstream could correct
// this host's clock, a sender's first batch is read only after the sender has connected, and the upstreams were asked.

const (
	// Another upstream has connectWithin to accept a connection, and tellWithin to tell its time. A login through a
	// gateway takes about ten round trips.
	connectWithin = 2 * time.Second
	tellWithin    = 15 * time.Second
	askAgainAfter = 250 * time.Millisecond
)

// timeInquiry is what a sender has done to learn the time.
type timeInquiry struct {
	done    atomic.Bool // batches no longer wait for the time
	running singleflight.Group
}

// shareTime lets the upstream confirm or contradict this host's clock, until the sender is retired.
func (s *sender) shareTime(c *clock.Clock, upstream string) {
	if s.Link != nil {
		c.Trust(clock.UpstreamPrefix+upstream, s.Enrolled)
		context.AfterFunc(s.life, s.Link.ShareTime(c, clock.UpstreamPrefix+upstream))
	}
}

// learnTime precedes the use of a permit. After an error the batch must not be sent, because the link may return just then.
func (s *Set) learnTime(t *transmission) error {
	inquiry := &t.sender.inquiry
	if inquiry.done.Load() {
		return nil
	}
	t.awaitOthers()
	result := inquiry.running.DoChan("", func() (any, error) {
		err := s.inquire(t.sender, t.entry.topic)
		inquiry.done.Store(err == nil)
		return nil, err
	})
	select {
	case r := <-result:
		return r.Err
	case <-t.ctx.Done():
		return t.ctx.Err()
	}
}

// inquire connects a sender, and then asks the upstreams that could correct the clock. It fails only if own does.
func (s *Set) inquire(own *sender, topic string) (err error) {
	switch {
	case len(s.awaitedUpstreams()) == 0:
		return nil
	case own.AskTime != nil:
		err = own.AskTime(own.life, topic)
	case own.Probe != nil:
		err = own.Probe(own.life)
	}
	if err != nil {
		return err
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	for _, sched := range s.awaitedUpstreams() {
		other, topics := sched.sender.Load(), s.reportTopics(sched)
		if other != own && !other.inquiry.done.Load() && len(topics) > 0 {
			asking.Go(func() { other.askTimeBriefly(own.life, topics[0]) })
		}
	}
	return nil
}

// askTimeBriefly repeats AskTime at first, because the sender may be about to reconnect. After that it waits only for an
// attempt that has reached a server.
func (s *sender) askTimeBriefly(ctx context.Context, topic string) {
	if s.AskTime == nil { // a reload has just replaced it
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tellWithin)
	defer cancel()
	unreachable := time.AfterFunc(connectWithin, func() {
		if !s.Link.Connected() {
			cancel()
		}
	})
	defer unreachable.Stop()
	for began := time.Now(); s.AskTime(ctx, topic) != nil && time.Since(began) < connectWithin; {
		if !wake.Sleep(ctx, askAgainAfter) {
			return
		}
	}
}

// awaitedUpstreams returns those that can tell a time which would correct this host's timestamps.
func (s *Set) awaitedUpstreams() (all []*scheduler) {
	for _, sched := range s.plan.Load().schedulers {
		if sched.sender.Load().AskTime != nil && s.spool.Clock().Awaits(clock.UpstreamPrefix+sched.name) {
			all = append(all, sched)
		}
	}
	return all
}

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
	// The other upstreams get othersWait, and othersFactor times as long as the sender needed to connect.
	othersWait   = time.Second
	othersFactor = 10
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
	began := time.Now()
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
	ctx, cancel := context.WithTimeout(own.life, othersWait+othersFactor*time.Since(began))
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	for _, sched := range s.awaitedUpstreams() {
		other, topics := sched.sender.Load(), s.reportTopics(sched)
		if other != own && !other.inquiry.done.Load() && len(topics) > 0 {
			asking.Go(func() { other.askTimeUntil(ctx, topics[0]) })
		}
	}
	return nil
}

// askTimeUntil repeats AskTime until that succeeds or ctx ends, because the sender may be about to reconnect.
func (s *sender) askTimeUntil(ctx context.Context, topic string) {
	for s.AskTime != nil && s.AskTime(ctx, topic) != nil {
		if !wake.Sleep(ctx, othersWait/4) {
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

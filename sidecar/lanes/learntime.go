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
	case len(s.awaitedSenders()) == 0:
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
	for _, other := range s.awaitedSenders() {
		if other == own || other.inquiry.done.Load() {
			continue
		}
		asking.Go(func() {
			for other.AskTime(ctx, topic) != nil && wake.Sleep(ctx, othersWait/4) {
			}
		})
	}
	return nil
}

// awaitedSenders returns those whose upstreams can tell a time that would correct this host's timestamps.
func (s *Set) awaitedSenders() (all []*sender) {
	for _, sched := range s.plan.Load().schedulers {
		if sender := sched.sender.Load(); sender.AskTime != nil && s.spool.Clock().Awaits(clock.UpstreamPrefix+sched.name) {
			all = append(all, sender)
		}
	}
	return all
}

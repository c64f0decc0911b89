package client

import (
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	popRetryPause = time.Second            // after a failed request
	maxEmptyPause = 200 * time.Millisecond // between pops that find nothing although the broker announces messages
)

// A popTarget is one topic on one broker.
type popTarget struct{ topic, broker string }

func (t popTarget) String() string { return t.topic + " on " + t.broker }

// A popSource is the state of a popTarget. It is ready while it probably has messages, and watched while a
// notification request waits for some. The mutex of popSources guards all fields but the target.
type popSource struct {
	popTarget
	ready, watched bool
	pause          popPause // before the next notification request
	emptyPops      int      // since the last progress
	rest           int64    // messages left after the last pop
}

// A popPause lasts for d, or until changed is closed.
type popPause struct {
	d       time.Duration
	changed <-chan struct{} // see Client.MasterChanged; nil unless a request has failed
}

// popSources chooses the source of each pop, in turn among those that are ready.
type popSources struct {
	mu      sync.Mutex
	list    []*popSource // least recently popped first
	failure error        // for the next Receive to return
	changed broadcast
}

// A popStep tells Receive what to do next.
type popStep struct {
	watch   map[*popSource]popPause // start a notification request for each, after the pause
	pop     *popSource              // nil if none is ready
	failure error                   // return this instead of popping
	changed <-chan struct{}         // closed when the next step may differ
}

// setBrokers sets the brokers to pop a topic from.
func (ss *popSources) setBrokers(topic string, brokers []string) {
	ss.update(func() {
		ss.list = slices.DeleteFunc(ss.list, func(s *popSource) bool { return s.topic == topic && !slices.Contains(brokers, s.broker) })
		for _, broker := range brokers {
			target := popTarget{topic, broker}
			if !slices.ContainsFunc(ss.list, func(s *popSource) bool { return s.popTarget == target }) {
				ss.list = append(ss.list, &popSource{popTarget: target})
			}
		}
	})
}

// next returns the next step. It asks for notifications from idle sources even while others are ready,
// so a busy source cannot starve them.
func (ss *popSources) next() popStep {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	step := popStep{failure: ss.failure, changed: ss.changed.next().Done(), watch: map[*popSource]popPause{}}
	for _, s := range ss.list {
		if !s.ready && !s.watched {
			s.watched, step.watch[s] = true, s.pause
		}
	}
	if ss.failure != nil {
		ss.failure = nil
	} else if i := slices.IndexFunc(ss.list, func(s *popSource) bool { return s.ready }); i >= 0 {
		step.pop = ss.list[i]
		ss.list = append(slices.Delete(ss.list, i, i+1), step.pop)
	}
	return step
}

// notified records the end of a notification request. failure is an error for Receive to return, or nil.
func (ss *popSources) notified(s *popSource, ready bool, pause popPause, failure error) {
	ss.update(func() {
		s.watched, s.ready = false, ready
		if !ready {
			s.pause = pause
		}
		if failure != nil {
			ss.failure = failure
		}
	})
}

// popped records a pop that returned found messages and left rest. An empty pop that changed rest made
// progress past filtered messages, or lost to another consumer. Other empty pops slow down the next.
func (ss *popSources) popped(s *popSource, found int, rest int64) {
	ss.update(func() {
		progress := found > 0 || rest != s.rest
		s.ready, s.rest = progress && rest > 0, rest
		if progress {
			s.pause, s.emptyPops = popPause{}, 0
		} else {
			s.pause = popPause{d: wake.Backoff{Min: time.Millisecond, Max: maxEmptyPause}.Delay(s.emptyPops)}
			s.emptyPops++
		}
	})
}

// failed records a pop that failed.
func (ss *popSources) failed(s *popSource, changed <-chan struct{}) {
	ss.update(func() { s.ready, s.pause = false, popPause{popRetryPause, changed} })
}

func (ss *popSources) update(change func()) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	change()
	ss.changed.notify()
}

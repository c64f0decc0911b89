package delay

import (
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// Figures describe the timer at one moment.
type Figures struct {
	Waiting   int64         // messages that are not due yet, or not delivered
	Behind    int64         // messages of the queue that are not taken in yet
	Late      time.Duration // how long ago the next message was due
	Taken     int64         // messages taken in since the start
	Delivered int64         // messages delivered since the start
	// TakenRate and DeliveredRate are messages a second, over the last second or so.
	TakenRate, DeliveredRate float64
}

// Figures returns the timer's figures.
func (s *Scheduler) Figures() Figures {
	t := s.timer
	return Figures{
		Waiting: t.waiting.Load(), Behind: max(t.queue.Max()-t.readTo.Load(), 0), Late: t.late(),
		Taken: t.taken.count.Load(), Delivered: t.delivered.count.Load(),
		TakenRate: t.taken.rate(), DeliveredRate: t.delivered.rate(),
	}
}

func (t *timer) late() time.Duration {
	next := t.next.Load()
	if next == 0 {
		return 0
	}
	return time.Duration(max(min(t.o.Now().UnixMilli()-next, 1<<40), 0)) * time.Millisecond
}

// TimerCheckPoint is the timer's progress in the form of Apache's broker.
func (s *Scheduler) TimerCheckPoint() []byte {
	return s.timer.foreign.Load().append(nil)
}

// TimerMetrics is how many messages of each topic the timer has, in the form of the file
// timermetrics.
func (s *Scheduler) TimerMetrics() ([]byte, error) {
	return protocol.Marshal(s.timer.counts.form())
}

// A meter counts, and tells how fast.
type meter struct {
	count atomic.Int64
	last  int64 // of the count, at the last tick
	speed atomic.Int64
}

// tick measures over the time since the last one. One goroutine calls it.
func (m *meter) tick(since time.Duration) {
	now := m.count.Load()
	m.speed.Store(int64(float64(now-m.last) / since.Seconds() * 10))
	m.last = now
}

func (m *meter) rate() float64 { return float64(m.speed.Load()) / 10 }

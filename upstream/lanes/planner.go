package lanes

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// plannerWorkers is the number of forwarders that can do disk work outside a batch at once.
const plannerWorkers = 4

// The planner runs forwarders that have been woken, on a few goroutines.
type planner struct {
	woken wake.Signal
	busy  [plannerWorkers]atomic.Pointer[planning]

	mu    sync.Mutex // a leaf
	queue []*forwarder
}

// planning is the step that a worker is in.
type planning struct {
	forwarder *forwarder
	since     time.Time
}

func (p *planner) push(f *forwarder) {
	p.mu.Lock()
	p.queue = append(p.queue, f)
	p.mu.Unlock()
	p.woken.Notify()
}

// pop returns nil if no forwarder waits.
func (p *planner) pop() *forwarder {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		return nil
	}
	f := p.queue[0]
	if p.queue = p.queue[1:]; len(p.queue) > 0 {
		p.woken.Notify()
	}
	return f
}

func (p *planner) work(ctx context.Context, worker int) {
	for ctx.Err() == nil {
		f := p.pop()
		if f == nil {
			p.woken.Wait(ctx)
			continue
		}
		p.busy[worker].Store(&planning{f, time.Now()})
		f.planIfFree(ctx)
		p.busy[worker].Store(nil)
	}
}

// progressed restarts the watchdog's clock for a long step of f that is getting on.
func (p *planner) progressed(f *forwarder) {
	for i := range p.busy {
		if step := p.busy[i].Load(); step != nil && step.forwarder == f {
			p.busy[i].Store(&planning{f, time.Now()})
		}
	}
}

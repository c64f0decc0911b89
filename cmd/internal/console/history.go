package console

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	// historySpan is what the charts of the overview show; static/samples.js has it too.
	historySpan = 15 * time.Minute
	// The pause between two samples is samplePause times as long as reading one took, within these bounds.
	samplePause    = 1000
	minSamplePause = 10 * time.Second
	maxSamplePause = time.Minute
)

// A history has the samples of the last historySpan, the oldest first.
type history struct {
	mu      sync.Mutex
	samples []Sample
}

// Run samples the node until ctx ends, so that the charts have data when a page is opened.
func (c *Console) Run(ctx context.Context) error {
	for {
		began := time.Now()
		c.history.add(sampleOf(c.describe(ctx, c.o.Report())))
		pause := min(max(samplePause*time.Since(began), minSamplePause), maxSamplePause)
		if !wake.Sleep(ctx, pause.Truncate(minSamplePause)-minSamplePause+wake.Until(minSamplePause)) { // ends at a wake.Tick
			return nil
		}
	}
}

func sampleOf(o *Overview) Sample {
	s := Sample{Uptime: o.Uptime}
	if r := o.Sidecar; r != nil && r.Unavailable == "" {
		s.Sidecar = &SidecarSample{Accepted: r.Accepted, Forwarded: r.Forwarded, Backlog: r.Backlog}
	}
	if r := o.Broker; r != nil && r.Unavailable == "" {
		s.Broker = &BrokerSample{Stored: r.Stored, Pulled: r.Pulled, Lag: r.Lag}
		if f := r.Forwarding; f != nil {
			s.Broker.Forwarding = &ForwardingSample{Forwarded: f.Forwarded, Backlog: f.Backlog}
		}
	}
	return s
}

func (h *history) add(s Sample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.samples = append(slices.DeleteFunc(h.samples, func(old Sample) bool { return s.Uptime-old.Uptime > historySpan }), s)
}

func (h *history) list(r *request) (any, error) {
	if err := r.requireStatus(); err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]Sample{}, h.samples...), nil
}

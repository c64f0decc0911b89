package downlink

import (
	"bytes"
	"context"
	"encoding/json"
	"path"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/internal/checkpoints"
	"github.com/sluicemq/sluice/sidecar/internal/tracking"
	"github.com/sluicemq/sluice/upstream"
)

// A reporter tells a core what has become of the commands from one of its queues. The report is the body of each commit.
// When a state changes later, the last commit is repeated.
type reporter struct {
	source *tracking.Source
	send   func(ctx context.Context, offset int64, report []byte) (*protocol.Command, error)

	mu       longlock.Mutex // keeps the commits in order
	at       checkpoints.Checkpoint
	accepted []byte // the last report; nil unless the broker keeps reports and at is the puller's position
}

// TakesCommands reports whether a downlink reads the topic of commands from an upstream.
func (s *Set) TakesCommands(upstream string) bool {
	for _, l := range s.current() {
		if matched, _ := path.Match(l.From, enroll.CommandTopic); matched && l.Upstream == upstream {
			return true
		}
	}
	return false
}

// startReports begins the reports of a session that reads commands, and returns the function that ends them.
func (p *puller) startReports(ctx context.Context) (stop func()) {
	p.reporter = nil
	if p.From != enroll.CommandTopic || p.pattern != "" || p.o.Commands == nil {
		return func() {}
	}
	if p.source == nil {
		p.source = p.o.Commands.Source(p.cursorOf(p.part).String(), p.To, p.Tags, p.at.Next)
		p.moved(p.at.Next)
	}
	p.reporter = &reporter{source: p.source, send: func(ctx context.Context, offset int64, report []byte) (*protocol.Command, error) {
		return p.client.CommitWithBody(ctx, p.Group, p.queue, offset, report)
	}}
	return start(ctx, p.reporter.run)
}

// moved records that the position has changed from an offset without a read.
func (p *puller) moved(from int64) {
	if r := p.reporter; r != nil && from != p.at.Next {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.accepted = nil
	}
	p.source.Moved(from, p.at.Next)
	p.o.Commands.Flush()
	p.stamped = p.at.Next
}

// stamp gives each command its tracking.Stamp, and returns the offset after the last one.
func (p *puller) stamp(arrivals []arrival) (end int64) {
	end = p.stamped
	for _, a := range arrivals {
		a.properties[tracking.Property] = string(p.source.Stamp(end, a.Mark.Sequence+1))
		end = a.Mark.Sequence + 1
	}
	return end
}

// skipped records why a command is not stored.
func (l *link) skipped(a *arrival, state outcome.State) {
	l.o.Commands.End(tracking.Stamp(a.properties[tracking.Property]), state)
}

// commitOffset makes the position, which is durable, the group's offset.
func (p *puller) commitOffset(ctx context.Context) error {
	r := p.reporter
	if r == nil {
		return p.client.CommitOffset(ctx, p.Group, p.queue, p.at.Next)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.at, r.accepted = p.at, nil
	return r.sendLocked(ctx)
}

func (r *reporter) sendLocked(ctx context.Context) error {
	var stored int64
	if r.at.Epoch.End == r.at.Next {
		stored = r.at.Epoch.Stored
	}
	report, _ := json.Marshal(r.source.ReportAt(r.at.Next, stored)) // it has only numbers
	if bytes.Equal(report, r.accepted) {
		return nil
	}
	resp, err := r.send(ctx, r.at.Next, report)
	if err != nil {
		return err
	}
	if _, kept := resp.Fields.Get(outcome.FieldAccepted); kept {
		r.accepted = report
	}
	return nil
}

func (r *reporter) run(ctx context.Context) {
	for wake.SleepOr(ctx, wake.Forever, r.source.Changed()) {
		for failures := 0; ctx.Err() == nil && r.repeat(ctx) != nil; failures++ {
			wake.Sleep(ctx, upstream.Backoff{Min: time.Second, Max: time.Minute}.Delay(failures))
		}
	}
}

// repeat sends nothing to other brokers than Sluice's, where a commit could undo an operator's reset.
func (r *reporter) repeat(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.accepted == nil {
		return nil
	}
	return r.sendLocked(ctx)
}

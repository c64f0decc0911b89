package rocketmq

import (
	"bytes"
	"context"
	"encoding/json"
	"math/rand/v2"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// An outcomeReporter tells a core what has become of the commands from one of its queues. The report is the body of each commit.
// When a state changes later, the last commit is repeated.
type outcomeReporter struct {
	commands fetch.Commands
	send     func(ctx context.Context, offset int64, report []byte) (*protocol.Command, error)

	mu       longlock.Mutex // keeps the commits in order
	at       fetch.Checkpoint
	accepted []byte // the last report; nil unless the broker keeps reports and at is the puller's position
}

// startReports begins the reports of a session that reads commands, and returns the function that ends them.
func (p *puller) startReports(ctx context.Context) (stop func()) {
	p.reporter = nil
	if p.From != enroll.CommandTopic || p.Pattern != "" {
		return func() {}
	}
	if p.commands == nil {
		p.commands = p.TrackCommands(p.part, p.at.Next)
		if p.commands == nil {
			return func() {}
		}
		p.moved(p.at.Next)
	}
	p.reporter = &outcomeReporter{commands: p.commands, send: func(ctx context.Context, offset int64, report []byte) (*protocol.Command, error) {
		return p.client.CommitWithBody(ctx, p.Group, p.queue, offset, report)
	}}
	return fetch.Start(ctx, p.reporter.run)
}

// moved records that the position has changed from an offset without a read.
func (p *puller) moved(from int64) {
	if r := p.reporter; r != nil && from != p.at.Next {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.accepted = nil
	}
	if p.commands != nil {
		p.commands.Moved(from, p.at.Next)
	}
	p.stamped = p.at.Next
}

// stamp gives each command its stamp, clears that of any other message, and returns the offset after the last message.
func (p *puller) stamp(messages []fetch.Message) (end int64) {
	end = p.stamped
	for _, m := range messages {
		stamp := ""
		if p.commands != nil {
			stamp = p.commands.Stamp(end, m.Position.Offset+1)
		}
		m.Properties[fetch.PropertyCommand] = stamp
		end = m.Position.Offset + 1
	}
	return end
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

func (r *outcomeReporter) sendLocked(ctx context.Context) error {
	var stored int64
	if r.at.Epoch.End == r.at.Next {
		stored = r.at.Epoch.Stored
	}
	report, _ := json.Marshal(r.commands.ReportAt(r.at.Next, stored)) // it has only numbers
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

func (r *outcomeReporter) run(ctx context.Context) {
	for wake.SleepOr(ctx, wake.Forever, r.commands.Changed()) {
		for failures := 0; ctx.Err() == nil && r.repeat(ctx) != nil; failures++ {
			ceiling := wake.Backoff{Min: time.Second, Max: time.Minute}.Base(failures)
			wake.Sleep(ctx, rand.N(ceiling))
		}
	}
}

// repeat sends nothing to other brokers than Sluice's, where a commit could undo an operator's reset.
func (r *outcomeReporter) repeat(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.accepted == nil {
		return nil
	}
	return r.sendLocked(ctx)
}

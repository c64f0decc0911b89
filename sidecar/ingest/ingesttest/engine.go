// Package ingesttest puts an engine in memory behind the real path, for tests of doors.
package ingesttest

import (
	"bytes"
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// Patience bounds every wait of a test.
const Patience = time.Minute

// An Engine keeps what is put. It has no tables. Its methods are safe for concurrent use.
type Engine struct {
	ingest.Engine

	mu     sync.Mutex
	before func(context.Context, []message.Message) error
	stored []message.Message
}

// Door returns a door that leads to the engine.
func (e *Engine) Door(t testing.TB, s ingest.DoorSettings) *ingest.Door {
	t.Helper()
	path, err := ingest.New(ingest.Options{Engine: e, Settings: ingest.Settings{"test": s}})
	if err != nil {
		t.Fatal(err)
	}
	return path.Door("test")
}

// Before has f, which may block, decide about every further Put; nil takes all.
func (e *Engine) Before(f func(context.Context, []message.Message) error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.before = f
}

// Fail makes every further Put return err.
func (e *Engine) Fail(err error) {
	e.Before(func(context.Context, []message.Message) error { return err })
}

// Put implements ingest.Engine.
func (e *Engine) Put(ctx context.Context, topic string, _ netip.AddrPort, messages []message.Message) ([]broker.PutResult, error) {
	e.mu.Lock()
	before := e.before
	e.mu.Unlock()
	if before != nil {
		if err := before(ctx, messages); err != nil {
			return nil, err
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, m := range messages {
		m.Topic, m.Body, m.Properties = topic, bytes.Clone(m.Body), bytes.Clone(m.Properties)
		e.stored = append(e.stored, m)
	}
	return make([]broker.PutResult, len(messages)), nil
}

// Stored returns all messages so far.
func (e *Engine) Stored() []message.Message {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clip(e.stored)
}

// Expect waits for as many messages as there are bodies, and fails the test unless they are these.
func (e *Engine) Expect(t testing.TB, bodies ...string) []message.Message {
	t.Helper()
	Await(t, "messages to be stored", func() bool { return len(e.Stored()) >= len(bodies) })
	stored := e.Stored()
	if got := Bodies(stored); !slices.Equal(got, bodies) {
		t.Fatalf("stored %.40q, want %.40q", got, bodies)
	}
	return stored
}

// Bodies returns the bodies of messages.
func Bodies(messages []message.Message) (bodies []string) {
	for _, m := range messages {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

// Await returns once the condition holds.
func Await(t testing.TB, what string, condition func() bool) {
	t.Helper()
	tick, limit := time.Tick(2*time.Millisecond), time.After(Patience)
	for !condition() {
		select {
		case <-tick:
		case <-limit:
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

// ExpectLimits checks that the status shows exactly these limits of an input, in the order of their names.
func ExpectLimits(t testing.TB, d *ingest.Door, limits ...string) {
	t.Helper()
	found := d.LimitProblems()
	if !slices.EqualFunc(found, limits, func(p health.Problem, limit string) bool { return strings.Contains(p.Cause, "limit on "+limit) }) {
		t.Errorf("the status has %v, want the limits %q", found, limits)
	}
}

//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

const (
	// grpcCallPause limits the load of a loop that sends or receives.
	grpcCallPause = 200 * time.Millisecond
	// grpcStepSends is how many messages of a series a step of the test waits for.
	grpcStepSends = 10
)

// A grpcSeries is a sequence of messages whose bodies count from 0. Each is sent until it is acknowledged, and only then the next.
type grpcSeries struct{ topic, tag, messageGroup string }

// grpcTraffic sends and consumes in the background. It checks the order of all message groups when the test ends.
type grpcTraffic struct {
	t           *testing.T
	sending     context.Context
	cancelSends context.CancelFunc
	senders     sync.WaitGroup

	mu           sync.Mutex
	acknowledged map[grpcSeries]int   // how many sends
	sendLimits   map[grpcSeries]int   // see allowSends
	sendErrors   map[grpcSeries]error // the result of the last attempt
	groups       []*grpcGroupLog
	released     chan struct{} // push consumers' listeners return once it is closed
}

// A grpcGroupLog has the deliveries to the only consumer of a group.
type grpcGroupLog struct {
	name      string
	topics    []string
	push      bool
	numbers   map[grpcSeries][]int // in the order of delivery
	waitsFor  chan struct{}        // the value of released at the last delivery
	lastError error                // of a simple consumer
}

func newGRPCTraffic(t *testing.T) *grpcTraffic {
	g := &grpcTraffic{
		t: t, released: make(chan struct{}),
		acknowledged: map[grpcSeries]int{}, sendLimits: map[grpcSeries]int{}, sendErrors: map[grpcSeries]error{},
	}
	g.sending, g.cancelSends = context.WithCancel(t.Context())
	close(g.released)
	t.Cleanup(g.checkOrder)
	return g
}

// produce starts sending a series.
func (g *grpcTraffic) produce(producer grpcClient, s grpcSeries) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.acknowledged[s] = 0
	g.senders.Go(func() {
		for n := 0; wake.Sleep(g.sending, grpcCallPause); {
			if n >= g.sendLimit(s) {
				continue
			}
			m := grpcMessage{Topic: s.topic, Tag: s.tag, MessageGroup: s.messageGroup, Body: strconv.Itoa(n)}
			_, err := producer.try(driverCommand{Op: "send", Message: m})
			if err == nil {
				n++
			}
			g.mu.Lock()
			g.acknowledged[s], g.sendErrors[s] = n, err
			g.mu.Unlock()
		}
	})
}

func (g *grpcTraffic) sendLimit(s grpcSeries) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sendLimits[s]
}

// allowSends lets each series go on through this step and the next. Without a limit, the backlog would grow for ever on a slow machine.
func (g *grpcTraffic) allowSends() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for s, count := range g.acknowledged {
		g.sendLimits[s] = count + 2*grpcStepSends
	}
}

func (g *grpcTraffic) stopSending() {
	g.cancelSends()
	g.senders.Wait()
}

// consume starts a push or simple consumer, and returns once it has subscribed.
func (g *grpcTraffic) consume(d *grpcDriver, c driverCommand) {
	g.t.Helper()
	group := &grpcGroupLog{name: c.Group, topics: strings.Split(c.Topic, ","), push: c.Op == "push", numbers: map[grpcSeries][]int{}}
	g.groups = append(g.groups, group)
	c.Filter, c.Seconds = "*", 1
	ctx := g.t.Context()
	consumer, err := d.open(g.t, c, func(m grpcMessage) string {
		select {
		case <-g.record(group, m):
		case <-ctx.Done():
		}
		return consumeSuccess
	})
	fixture.Must(g.t, err)
	if group.push {
		return
	}
	go func() {
		for wake.Sleep(ctx, grpcCallPause) {
			if err := g.consumeBatch(consumer, group); err != nil {
				g.mu.Lock()
				group.lastError = err
				g.mu.Unlock()
			}
		}
	}()
}

// consumeBatch receives once. After a failed acknowledgement it leaves the remaining messages to come again, as an
// application must that needs their order.
func (g *grpcTraffic) consumeBatch(consumer grpcClient, group *grpcGroupLog) error {
	batch, err := consumer.try(driverCommand{Op: "receive", Max: 16, Seconds: 10})
	if err != nil {
		return err
	}
	for _, m := range batch.Messages {
		g.record(group, m)
		if _, err := consumer.try(driverCommand{Op: "ack", Handle: m.ID}); err != nil {
			return err
		}
	}
	return nil
}

// record logs a delivery, unless the message belongs to no series. A listener must wait for the returned channel.
func (g *grpcTraffic) record(group *grpcGroupLog, m grpcMessage) <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if n, err := strconv.Atoi(m.Body); err == nil {
		s := grpcSeries{m.Topic, m.Tag, m.MessageGroup}
		group.numbers[s] = append(group.numbers[s], n)
	}
	group.waitsFor = g.released
	return g.released
}

// await waits until check, which runs under the lock, returns no errors.
func (g *grpcTraffic) await(check func() []error) {
	g.t.Helper()
	fixture.Must(g.t, eventually(grpcWaitLimit, func(context.Context) error {
		g.mu.Lock()
		defer g.mu.Unlock()
		return errors.Join(check()...)
	}))
}

// blockListeners keeps the push consumers' listeners from returning, and waits until each has a message.
func (g *grpcTraffic) blockListeners() (release func()) {
	g.t.Helper()
	released := make(chan struct{})
	g.mu.Lock()
	g.released = released
	g.mu.Unlock()
	g.allowSends()
	g.await(func() (errs []error) {
		for _, group := range g.groups {
			if group.push && group.waitsFor != released {
				errs = append(errs, fmt.Errorf("%s gets no further message", group.name))
			}
		}
		return errs
	})
	return func() { close(released) }
}

func (g *grpcTraffic) acknowledgedSoFar() map[grpcSeries]int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.acknowledged)
}

// awaitSends waits until each series of the topics has advanced by grpcStepSends.
func (g *grpcTraffic) awaitSends(topics ...string) {
	g.t.Helper()
	before := g.acknowledgedSoFar()
	g.allowSends()
	g.await(func() (errs []error) {
		for s, count := range g.acknowledged {
			if slices.Contains(topics, s.topic) && count < before[s]+grpcStepSends {
				errs = append(errs, fmt.Errorf("the sends of %v are stuck at %d", s, count), g.sendErrors[s])
			}
		}
		return errs
	})
}

// awaitDeliveries waits until each group has all messages of its topics that were acknowledged before the call.
func (g *grpcTraffic) awaitDeliveries() {
	g.t.Helper()
	sent, began := g.acknowledgedSoFar(), time.Now()
	g.await(func() (errs []error) {
		for _, group := range g.groups {
			if missing := group.missing(sent); len(missing) > 0 {
				errs = append(errs, fmt.Errorf("%s lacks %v", group.name, missing), group.lastError)
			}
		}
		return errs
	})
	g.t.Log("all groups caught up in", time.Since(began).Round(time.Millisecond))
}

func (l *grpcGroupLog) missing(sent map[grpcSeries]int) map[grpcSeries][]int {
	missing := map[grpcSeries][]int{}
	for s, count := range sent {
		for n := range count {
			if slices.Contains(l.topics, s.topic) && !slices.Contains(l.numbers[s], n) {
				missing[s] = append(missing[s], n)
			}
		}
	}
	return missing
}

// checkOrder demands that each message group has arrived as 0, 1, 2 and so on. A message may repeat before the next one
// arrives, because a send or an acknowledgement may have lost its response.
func (g *grpcTraffic) checkOrder() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, group := range g.groups {
		for s, numbers := range group.numbers {
			if s.messageGroup == "" {
				continue
			}
			numbers = slices.Compact(slices.Clone(numbers))
			for want, n := range numbers {
				if n != want {
					g.t.Errorf("%s got %d of %v in place of %d: %v", group.name, n, s, want, numbers[max(want-3, 0):min(want+12, len(numbers))])
					break
				}
			}
		}
	}
}

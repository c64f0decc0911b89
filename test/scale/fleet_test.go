//go:build system

package scale

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/test/harness"
)

const fleetTopic = "telemetry"

// TestFleetDrainsAtOnce lets FLEET_EDGES edges connect at the same moment, each with FLEET_BACKLOG messages.
// The defaults are small; make bench-fleet runs it with 5,000 edges.
func TestFleetDrainsAtOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("needs the binary")
	}
	size, backlog := fleetSetting(t, "FLEET_EDGES", 40), fleetSetting(t, "FLEET_BACKLOG", 300)/edgeQueues
	namesrv, addr := harness.FreeAddr(t), harness.FreeAddr(t)
	names, broker := startFleetCore(t, namesrv, addr, "{}")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	operator := createFleetTopic(ctx, t, &running, namesrv, addr, nil)

	edges := make([]*simulatedEdge, size)
	for i := range edges {
		edges[i] = newSimulatedEdge(t, i, nil, namesrv, backlog)
		running.Go(func() { _ = edges[i].sender.Run(ctx) }) // a failure shows as unsent messages
	}
	peak, files := drainFleet(ctx, t, edges, broker.PID())
	noteFleet(t, edges, peak, files)
	note(t, "name server's anonymous memory at the end", "", "%d MB with %d open files", anonymous(t, names.PID())/1e6, openFiles(t, names.PID()))
	if limit := int64(256e6); peak > limit && !harness.Race {
		t.Errorf("the broker took %d bytes, more than %d", peak, limit)
	}
	checkStoredOnce(ctx, t, operator, size, backlog)
	listed, err := fleet.Caller(func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
		return operator.Call(ctx, addr, req)
	}).List(ctx)
	if listed = slices.DeleteFunc(listed, func(e fleet.Edge) bool { return e.Figures == nil }); err != nil || len(listed) != size {
		t.Errorf("%d of %d edges are listed with a report: %v", len(listed), size, err)
	}
}

func fleetSetting(t *testing.T, name string, fallback int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(fallback)))
	if err != nil || n < edgeQueues {
		t.Fatalf("%s must be a number of at least %d", name, edgeQueues)
	}
	return n
}

// startFleetCore starts a name server and a broker with default settings, each in a process of its own.
// access is the broker's section of that name. The broker serves profiles on FLEET_PPROF, if that is set.
func startFleetCore(t *testing.T, namesrv, addr, access string) (names, broker *harness.Child) {
	names = harness.Launch(t, "namesrv", harness.WriteConfig(t, "namesrv", "{roles: [namesrv], data: %q, namesrv: {listen: %q}}", t.TempDir(), namesrv))
	names.Ready(func(ctx context.Context) error {
		_, err := harness.Ask(ctx, namesrv, protocol.GetBrokerClusterInfo, nil)
		return err
	})
	config := harness.WriteConfig(t, "broker", "{roles: [broker], data: %q, broker: {listen: %q, namesrv: [%q]}, access: %s}", t.TempDir(), addr, namesrv, access)
	broker = harness.Spawn(t, "broker", exec.Command(harness.Binary(), "run", "-c", config, "--pprof="+os.Getenv("FLEET_PPROF")))
	broker.Ready(func(ctx context.Context) error {
		_, err := harness.Ask(ctx, addr, protocol.GetBrokerRuntimeInfo, nil)
		return err // a rejection of the unsigned request also shows that the broker runs
	})
	return names, broker
}

func createFleetTopic(ctx context.Context, t *testing.T, running *sync.WaitGroup, namesrv, addr string, signer *signature.Signer) *client.Client {
	c, err := client.New(client.Options{NameServers: []string{namesrv}, CallTimeout: harness.Patience, Signer: signer})
	if err != nil {
		t.Fatal(err)
	}
	running.Go(func() { _ = c.Run(ctx) }) // a failure shows in its calls
	err = admin.CreateTopic(ctx, c, addr, protocol.TopicConfig{
		TopicName: fleetTopic, ReadQueueNums: edgeQueues, WriteQueueNums: edgeQueues, Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
	})
	if err == nil {
		err = harness.Eventually(func(ctx context.Context) error { _, err := c.RefreshRoute(ctx, fleetTopic); return err })
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// drainFleet starts all edges at once, and returns the broker's peak anonymous memory and its open files at the end.
func drainFleet(ctx context.Context, t *testing.T, edges []*simulatedEdge, pid int) (memory int64, files int) {
	var draining sync.WaitGroup
	began, done := time.Now(), make(chan struct{})
	go func() {
		for _, e := range edges {
			draining.Go(func() { e.drain(ctx, began) })
			draining.Go(func() { e.report(ctx) })
		}
		draining.Wait()
		close(done)
	}()
	return peakUntil(t, pid, done), openFiles(t, pid)
}

// peakUntil returns the highest anonymous memory that a process has until done is closed.
func peakUntil(t *testing.T, pid int, done <-chan struct{}) (memory int64) {
	for tick := time.Tick(20 * time.Millisecond); ; {
		memory = max(memory, anonymous(t, pid))
		select {
		case <-tick:
		case <-done:
			return max(memory, anonymous(t, pid))
		}
	}
}

func noteFleet(t *testing.T, edges []*simulatedEdge, peak int64, files int) {
	across := func(of func(*simulatedEdge) time.Duration) []time.Duration {
		times := make([]time.Duration, len(edges))
		for i, e := range edges {
			times[i] = of(e)
		}
		return times
	}
	finished, failures := across(func(e *simulatedEdge) time.Duration { return e.lastAck }), 0
	var lastFailure error
	for _, e := range edges {
		failures, lastFailure = failures+e.failures, cmp.Or(e.lastFailure, lastFailure)
	}
	messages := len(edges) * edges[0].backlog * edgeQueues
	note(t, "fleet", "", "%d edges, %d messages, %.0f a second", len(edges), messages, float64(messages)/slices.Max(finished).Seconds())
	note(t, "broker's peak anonymous memory", "256 MB", "%d MB with %d open files", peak/1e6, files)
	note(t, "first acknowledgement, median (range)", "", "%s", spread(across(func(e *simulatedEdge) time.Duration { return e.firstAck })))
	note(t, "longest gap between acknowledgements", "", "%s", spread(across(func(e *simulatedEdge) time.Duration { return e.longestGap })))
	note(t, "backlog drained", "", "%s", spread(finished))
	note(t, "failed attempts", "0", "%d", failures)
	if lastFailure != nil {
		t.Logf("one of them: %v", lastFailure)
	}
}

// checkStoredOnce reads the topic, and expects each message of each edge once and in order.
func checkStoredOnce(ctx context.Context, t *testing.T, c *client.Client, edges, backlog int) {
	route, err := c.Route(ctx, fleetTopic)
	if err != nil {
		t.Fatal(err)
	}
	next := make([]int, edges*edgeQueues) // by source
	for _, q := range route.Read {
		for offset, end := int64(0), int64(edges*backlog); offset < end; {
			r, err := c.Pull(ctx, client.PullRequest{Queue: q, Group: "check", Offset: offset, Max: 1024, Suspend: 20 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			if len(r.Messages) == 0 {
				t.Fatalf("queue %d ends at %d of %d messages", q.QueueID, offset, end)
			}
			for _, m := range r.Messages {
				source, sequence := sourceOf(m.Body)
				if sequence != next[source] {
					t.Fatalf("source %d has message %d where %d is due", source, sequence, next[source])
				}
				next[source]++
			}
			offset, end = r.Next, max(end, r.Max)
		}
	}
	if i := slices.IndexFunc(next, func(n int) bool { return n != backlog }); i >= 0 {
		t.Fatalf("source %d has %d of %d messages", i, next[i], backlog)
	}
	note(t, "stored once and in order", "all", "%d", len(next)*backlog)
}

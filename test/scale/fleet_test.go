//go:build system

package scale

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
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

// TestFleet lets FLEET_EDGES edges join a core and drain FLEET_BACKLOG messages each, all at once. They then get a
// roll-out, and drain as many again across a restart of the core. The defaults are small; make bench-fleet has others.
func TestFleet(t *testing.T) {
	size, backlog := fleetSetting(t, "FLEET_EDGES", 20), fleetSetting(t, "FLEET_BACKLOG", 300)/edgeQueues
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	core := startFleetCore(t)
	operator := core.createTopic(ctx, &running)
	token := core.command("edge", "token", "--uses", strconv.Itoa(size))
	workers := startFleetWorkers(t, size, token)

	core.measure(fmt.Sprintf("%d edges join", size), func() { workers.run(fleetStep{Join: true}) })
	var results []edgeResult
	core.measure("all connect and drain", func() { results = workers.run(fleetStep{Backlog: backlog}) })
	noteDrain(t, results)
	core.measure("roll-out", func() { core.rollOut(size) })
	checkWaves(t, workers.run(fleetStep{}))

	var draining sync.WaitGroup
	stopped := time.Now()
	core.Stop()
	draining.Go(func() { results = workers.run(fleetStep{Backlog: 2 * backlog}) })
	core.start()
	core.measure("all return after a restart, and drain", func() { core.weather(draining.Wait) })
	note(t, "from the stop until all have drained and reported", "3m", "%s", short(time.Since(stopped)))
	noteDrain(t, results)
	noteReturn(t, results)

	checkStoredOnce(ctx, t, operator, size, 2*backlog)
	listed, err := fleet.Caller(func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
		return operator.Call(ctx, core.broker, req)
	}).List(ctx)
	listed = slices.DeleteFunc(listed, func(e fleet.Edge) bool { return e.Figures == nil })
	if err != nil || len(listed) != size {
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

// A fleetCore is one process with the configuration of 'sluice init', on free ports. It serves profiles on FLEET_PPROF,
// if that is set.
type fleetCore struct {
	*harness.Child
	t                    *testing.T
	dir, namesrv, broker string
}

func startFleetCore(t *testing.T) *fleetCore {
	c := &fleetCore{t: t, dir: t.TempDir(), namesrv: harness.FreeAddr(t), broker: harness.FreeAddr(t)}
	c.command("init", "--address", harness.FreeAddr(t))
	config := filepath.Join(c.dir, "core.yaml")
	text, err := os.ReadFile(config)
	if err == nil {
		err = os.WriteFile(config, fmt.Appendf(text, "namesrv: {listen: %q}\nbroker: {listen: %q, namesrv: [%[1]q]}\n", c.namesrv, c.broker), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	c.start()
	return c
}

func (c *fleetCore) cmd(args ...string) *exec.Cmd {
	return exec.Command(harness.Binary(), append(args, "-c", filepath.Join(c.dir, "core.yaml"))...)
}

// command runs a command with the core's configuration, and returns its standard output.
func (c *fleetCore) command(args ...string) string {
	cmd, stderr := c.cmd(args...), new(strings.Builder)
	cmd.Stderr = stderr
	out, err := cmd.Output()
	if err != nil {
		c.t.Errorf("sluice %q: %v\n%s%s", args, err, out, stderr)
	}
	return string(out)
}

func (c *fleetCore) start() {
	c.Child = harness.Spawn(c.t, "core", c.cmd("run", "--pprof="+os.Getenv("FLEET_PPROF")))
	c.Ready(func(ctx context.Context) error {
		_, err := harness.Ask(ctx, c.broker, protocol.GetBrokerRuntimeInfo, nil)
		return err // a rejection of the unsigned request also shows that the broker runs
	})
}

func (c *fleetCore) createTopic(ctx context.Context, running *sync.WaitGroup) *client.Client {
	secret, err := os.ReadFile(filepath.Join(c.dir, "admin.secret"))
	if err != nil {
		c.t.Fatal(err)
	}
	signer := signature.NewSigner(signature.Credentials{AccessKey: "admin", SecretKey: strings.TrimSpace(string(secret))})
	operator, err := client.New(client.Options{NameServers: []string{c.namesrv}, CallTimeout: harness.Patience, Signer: signer})
	if err != nil {
		c.t.Fatal(err)
	}
	running.Go(func() { _ = operator.Run(ctx) }) // a failure shows in its calls
	err = admin.CreateTopic(ctx, operator, c.broker, protocol.TopicConfig{
		TopicName: fleetTopic, ReadQueueNums: edgeQueues, WriteQueueNums: edgeQueues, Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
	})
	if err == nil {
		err = harness.Eventually(func(ctx context.Context) error { _, err := operator.RefreshRoute(ctx, fleetTopic); return err })
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return operator
}

// measure notes the duration of a step, and what the core needs for it.
func (c *fleetCore) measure(what string, step func()) {
	began, cpu, done := time.Now(), cpuTime(c.t, c.PID()), make(chan struct{})
	go func() {
		defer close(done)
		step()
	}()
	var peak int64
	for tick, ended := time.Tick(20*time.Millisecond), false; !ended; peak = max(peak, anonymous(c.t, c.PID())) {
		select {
		case <-tick:
		case <-done:
			ended = true
		}
	}
	note(c.t, what, "", "%s; core: %s of CPU time, a peak of %s anonymous memory, then %d open files",
		short(time.Since(began)), short(cpuTime(c.t, c.PID())-cpu), mega(peak), openFiles(c.t, c.PID()))
	if peak > 2e9 && !harness.Race {
		c.t.Errorf("the core took %s, more than 2 GB", mega(peak))
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
}

func noteDrain(t *testing.T, edges []edgeResult) {
	var first, last []time.Duration
	failures, lastFailure := 0, ""
	for _, e := range edges {
		first, last = append(first, e.FirstAck), append(last, e.LastAck)
		failures, lastFailure = failures+e.Failures, cmp.Or(e.LastFailure, lastFailure)
	}
	note(t, "first acknowledgement; last, median (range)", "", "%s; %s", spread(first), spread(last))
	note(t, "failed attempts", "", "%d", failures)
	if lastFailure != "" {
		t.Logf("one of them: %s", lastFailure)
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

//go:build failover

package bench

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/testbin"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/cluster"
)

const (
	probeInterval = 20 * time.Millisecond
	probeTimeout  = 3 * time.Second // the SDK's default
)

var probeBody = make([]byte, 1024)

// A replicated is a running group of servers.
type replicated interface {
	// prepare waits until the group is healthy, and returns its master and a function that sends one message.
	// With withLeader, the master's process also leads the Raft cluster of the group's metadata.
	prepare(withLeader bool) (master failingHost, send func(context.Context) error)
}

// A failingHost is a host with a server.
type failingHost interface {
	Kill()
	Stop()
	Start()
	Unplug()
	Plug()
}

type masterFailure struct {
	name       string
	withLeader bool
	strike     func(failingHost)
}

var masterFailures = []masterFailure{
	{"kill", false, failingHost.Kill},
	{"silence", false, failingHost.Unplug},
	{"kill-with-leader", true, failingHost.Kill},
	{"silence-with-leader", true, failingHost.Unplug},
	{"stop", false, failingHost.Stop},
	{"stop-with-leader", true, failingHost.Stop},
}

// BenchmarkFailover measures the longest time without an acknowledgement when a master fails. Each iteration is a round.
func BenchmarkFailover(b *testing.B) {
	p := buildPrograms(b, testbin.NATSServer)
	builds := p.builds(b)
	for _, failure := range masterFailures {
		for _, each := range builds {
			harness.UseBinary(filepath.Join(string(each.programs), "sluice"))
			b.Run(each.name+"-brokers/"+failure.name, func(b *testing.B) { failure.measure(b, startBrokerGroup(b)) })
			b.Run(each.name+"-sidecars/"+failure.name, func(b *testing.B) { failure.measure(b, startSidecarGroup(b)) })
		}
		b.Run("jetstream/"+failure.name, func(b *testing.B) { failure.measure(b, p.startStreamGroup(b)) })
	}
}

func (f masterFailure) measure(b *testing.B, group replicated) {
	var outages []time.Duration
	for b.Loop() {
		master, send := group.prepare(f.withLeader)
		outages = append(outages, longestOutage(b, send, func() { f.strike(master) }))
		master.Kill()
		master.Plug()
		master.Start()
	}
	slices.Sort(outages)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(outages[len(outages)/2].Seconds(), "median-s")
	b.ReportMetric(slices.Max(outages).Seconds(), "max-s")
}

// longestOutage starts a send at every probeInterval, and calls strike. It returns the longest time between two
// acknowledgements, up to that of a send that began after strike had returned.
func longestOutage(b *testing.B, send func(context.Context) error, strike func()) time.Duration {
	var p probe
	var sends sync.WaitGroup
	defer sends.Wait()
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	sends.Go(func() {
		for wake.Sleep(ctx, probeInterval) {
			sends.Go(func() { p.send(ctx, send) })
		}
	})
	p.awaitSendAfter(b, time.Now().Add(2*time.Second)) // the clients and the servers settle
	p.reset()
	strike()
	return p.awaitSendAfter(b, time.Now())
}

// A probe records acknowledgements.
type probe struct {
	mu             sync.Mutex
	began, arrived time.Time // the latest start of an acknowledged send, and the latest acknowledgement
	longest        time.Duration
}

func (p *probe) send(ctx context.Context, send func(context.Context) error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if send(ctx) != nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.longest, p.arrived = max(p.longest, time.Since(p.arrived)), time.Now()
	if began.After(p.began) {
		p.began = began
	}
}

func (p *probe) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.longest = 0
}

func (p *probe) awaitSendAfter(b *testing.B, moment time.Time) (longest time.Duration) {
	await(b, "an acknowledgement", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		longest = p.longest
		return p.began.After(moment)
	})
	return longest
}

// A sluiceGroup has the default settings, and a client that lives through all rounds.
type sluiceGroup struct {
	*cluster.Group
	send func(context.Context) error
}

func startBrokerGroup(b *testing.B) replicated {
	g := cluster.StartCore(b, cluster.NewNetwork(b), cluster.Options{Store: "segment: 64MiB", Replication: "min_in_sync: 2"})
	return sluiceGroup{g, newSender(b, g)}
}

func startSidecarGroup(b *testing.B) replicated {
	network := cluster.NewNetwork(b)
	nameServer, _ := cluster.StartUpstream(b, network)
	g := cluster.StartEdge(b, network, []string{nameServer}, cluster.Options{Store: "segment: 64MiB"})
	return sluiceGroup{g, newSender(b, g)}
}

// newSender returns a function that sends one message through the SDK, with its default options.
func newSender(b *testing.B, g *cluster.Group) func(context.Context) error {
	c, err := client.Connect(b.Context(), client.Options{NameServers: g.NameServers, Network: g.Client, Logger: slog.New(slog.DiscardHandler)})
	must(b, err)
	b.Cleanup(func() { _ = c.Close() })
	producer, err := client.NewProducer(c, client.ProducerOptions{Group: "probe"})
	must(b, err)
	return func(ctx context.Context) error {
		result, err := producer.Send(ctx, client.NewMessage("probe", probeBody))
		if err == nil && result.Status != client.SendOK {
			err = fmt.Errorf("the status is %v", result.Status)
		}
		return err
	}
}

func (g sluiceGroup) prepare(withLeader bool) (failingHost, func(context.Context) error) {
	for {
		master, leader := g.AwaitInSync(), g.RaftLeader()
		switch {
		case withLeader == (master == leader):
			return master, g.send
		case !withLeader:
			g.Promote(cluster.Without(g.Replicas, master)[0])
		case leader.ID != 0:
			g.Promote(leader)
		default: // the witness leads
			leader.Stop()
			g.RaftLeader()
			leader.Start()
		}
	}
}

//go:build failover

package failover

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/test/harness/cluster"
	"github.com/sluicemq/sluice/test/harness/history"
	"github.com/sluicemq/sluice/test/harness/netns"
)

// In keyedTopic, new keys overtake the backlog. history.Topic is forwarded in the order of its queues.
const keyedTopic = "keyed"

// An edgeAndCore is an edge pair with a witness that forwards to a core of three. The profile "slow" makes a drain last.
type edgeAndCore struct {
	t          *testing.T
	network    *netns.Network
	edge, core *cluster.Group
	ledger     *history.Ledger
	keyed      *keyedLoad
	arrived    *topicReader // keyedTopic at the core
}

func TestEdgeAndCoreFailOverWithoutLossOrDuplicate(t *testing.T) {
	t.Parallel()
	s := &edgeAndCore{t: t, network: cluster.NewNetwork(t), ledger: history.NewLedger(t, rand.New(rand.NewPCG(1, 2)))}
	s.core = cluster.StartCore(t, s.network, cluster.Options{})
	s.edge = cluster.StartEdge(t, s.network, s.core.NameServers, cluster.Options{
		Upstream: "backoff: {min: 100ms, max: 500ms}, profiles: [{name: slow, rate: 64KiB}], profile: slow",
		Role:     "max_message: 256KiB, streams: [{name: keyed, topics: [keyed], order: key}]",
	})
	s.keyed = newKeyedLoad(t, connectToSite(t, s.edge), keyedTopic)
	s.arrived = newTopicReader(t, connectToSite(t, s.core), keyedTopic)

	s.network.Cut(s.edge.Hosts(), s.core.Hosts())
	stopBurst := s.keyed.start("old", 16, 2000, 0)
	s.keyed.awaitMore(1500)
	stopBurst()
	stops := []func(){s.keyed.start("old", 4, 20, 100*time.Millisecond)}
	for _, n := range s.edge.Replicas {
		stops = append(stops, history.StartSteady(s.ledger, s.edge.Client, n.RocketMQ, n.HTTP).End)
	}
	runStep(t, "the edge's master is killed while the WAN is down", s.killEdgeMaster)

	runStep(t, "the WAN comes up, and new keys overtake the backlog", func() {
		s.network.Heal()
		stops = append(stops, s.keyed.start("new", 4, 20, 100*time.Millisecond))
		s.arrived.await("a new key", s.overtaken)
	})
	runStep(t, "the core's master is killed during the drain", s.killCoreMaster)
	runStep(t, "the edge's master is paused during the drain", s.pauseEdgeMaster)
	runStep(t, "the backlog drains", func() {
		for _, stop := range stops {
			stop()
		}
		s.drain()
		s.verify()
	})
	runStep(t, "the edge's master is killed during a replay", s.replay)
}

// awaitIntake waits until both loads have got further acknowledgements.
func (s *edgeAndCore) awaitIntake() {
	s.t.Helper()
	s.keyed.awaitMore(8)
	want := s.ledger.Size() + 20
	cluster.Await(s.t, "acknowledgements", func() error {
		if s.ledger.Size() < want {
			return errors.New("too few")
		}
		return nil
	})
}

func (s *edgeAndCore) killEdgeMaster() {
	s.awaitIntake()
	old := s.edge.AwaitInSync()
	old.Kill()
	s.edge.Master(old)
	s.awaitIntake()
	old.Start()
	s.edge.AwaitInSync()
}

// overtaken returns nil if the core has a new key, while it lacks a part of the backlog.
func (s *edgeAndCore) overtaken() error {
	if !slices.ContainsFunc(s.arrived.messages, func(m *client.Message) bool { return strings.HasPrefix(m.OrderingKey(), "new") }) {
		return errors.New("only the backlog has arrived")
	}
	s.demandBacklog()
	return nil
}

// demandBacklog fails the test if the core has all large messages, which are those of the first burst.
func (s *edgeAndCore) demandBacklog() {
	s.t.Helper()
	if large := slices.DeleteFunc(slices.Clone(s.arrived.messages), func(m *client.Message) bool { return len(m.Body) < 2000 }); len(large) >= 1500 {
		s.t.Fatal("the backlog has drained too early")
	}
}

func (s *edgeAndCore) killCoreMaster() {
	old := s.core.AwaitInSync()
	s.arrived.awaitGrowth()
	old.Kill()
	s.demandBacklog()
	s.core.Master(old)
	s.arrived.awaitGrowth()
	old.Start()
	s.core.AwaitInSync()
}

// pauseEdgeMaster lets a deposed master resume with its connections to the core, while its successor forwards.
func (s *edgeAndCore) pauseEdgeMaster() {
	old := s.edge.AwaitInSync()
	s.arrived.awaitGrowth()
	old.Pause()
	s.demandBacklog()
	s.edge.Master(old)
	s.arrived.awaitGrowth()
	s.awaitIntake()
	old.Resume()
	s.edge.AwaitInSync()
	s.arrived.awaitGrowth()
}

// drain lifts the rate limit, and waits until everything is forwarded.
func (s *edgeAndCore) drain() {
	s.t.Helper()
	master := s.edge.Master()
	master.Command("upstream", "profile", "core", "default")
	web := s.edge.Client.HTTPClient()
	defer web.CloseIdleConnections()
	cluster.Await(s.t, "the drain", func() error {
		resp, err := web.Get("http://" + master.HTTP + "/v1/status") //nolint:noctx // Await has the deadline
		if err != nil {
			return err
		}
		defer func() { _ = resp.Body.Close() }()
		var report status.Report
		if err := json.NewDecoder(resp.Body).Decode(&report); err != nil || report.Drained() {
			return err
		}
		return fmt.Errorf("%s: %+v", report.Line(), report.Lanes)
	})
}

func (s *edgeAndCore) verify() {
	master := s.edge.Master()
	stored, err := history.Read(s.t.Context(), s.edge.Client, master.RocketMQ, s.ledger.Ends())
	if err != nil {
		s.t.Fatal(err)
	}
	s.ledger.Check(s.t, "edge", stored)
	var forwarded history.Contents
	cluster.Await(s.t, "all messages at the core", func() (err error) {
		forwarded, err = history.Read(s.t.Context(), s.core.Client, s.core.Master().RocketMQ, nil)
		if have, want := len(forwarded.Places()), len(stored.Places()); err == nil && have < want {
			err = fmt.Errorf("%d of %d", have, want)
		}
		return err
	})
	history.CheckForwarded(s.t, "core", stored.Places(), true, forwarded)

	local := newTopicReader(s.t, connectToSite(s.t, s.edge), keyedTopic)
	local.awaitCount(len(s.keyed.acknowledged()))
	s.arrived.awaitCount(len(local.messages))
	s.keyed.check("core", keyedIDs(s.arrived.messages))
	master.Command("reconcile")
}

// replay demands that the core gets each message of keyedTopic exactly once more.
func (s *edgeAndCore) replay() {
	old, before := s.edge.AwaitInSync(), len(s.arrived.messages)
	old.Command("upstream", "profile", "core", "slow")
	old.Command("upstream", "replay", "core", "--since", "1h", "--topic", keyedTopic)
	s.arrived.awaitCount(before + 1)
	old.Kill()
	s.edge.Master(old)
	s.drain()
	s.arrived.awaitCount(2 * before)
	s.keyed.check("replay", keyedIDs(s.arrived.messages[before:]))
	s.edge.Master(old).Command("reconcile")
}

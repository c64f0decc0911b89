//go:build faults

package faults

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/netns"
)

var outage = flag.Duration("outage", 8*time.Second, "how long each fault lasts")

var seed = flag.Uint64("seed", 1, "seed of packet loss and of the pauses between faults")

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// faults each spoil a site for the time of an outage, and put it right.
var faults = []struct {
	name  string
	kills bool // the sidecar: its producer notices
	run   func(s *site)
}{
	{name: "cut", run: func(s *site) {
		s.edge.Run("ip link set " + netns.Device + " down")
		s.sitOut()
		s.edge.Run("ip link set " + netns.Device + " up")
	}},
	{name: "black hole", run: func(s *site) { s.over(netns.Quality{Loss: 1}, s.sitOut) }},
	{name: "600 ms round trip", run: func(s *site) { s.over(netns.Quality{Delay: 300 * time.Millisecond}, s.carryOn) }},
	{name: "1 % loss", run: func(s *site) {
		s.over(netns.Quality{Loss: .01, Delay: 10 * time.Millisecond}, func() {
			s.carryOn()
			s.await("lost packets", func() bool { return s.network.Lost() >= 5 })
		})
	}},
	{name: "reset storm", run: func(s *site) {
		s.often(400*time.Millisecond, func() { s.core.Run("ss --kill --tcp dst " + edgeIP) })
	}},
	{name: "accepts, never answers", run: func(s *site) { // its kernel does the accepting
		must(s.t, syscall.Kill(s.server.PID(), syscall.SIGSTOP))
		s.sitOut()
		must(s.t, syscall.Kill(s.server.PID(), syscall.SIGCONT))
	}},
	{name: "back with an empty disk", run: func(s *site) {
		s.over(netns.Quality{Loss: 1}, func() {
			s.sitOut()
			s.await("the last of the old disk", func() bool { return true })
			s.server.Kill()
			s.newDisk()
			s.startServer()
		})
	}},
	{name: "upstream killed", run: func(s *site) {
		s.often(4*time.Second, func() { s.server.Kill(); s.startServer() })
	}},
	{name: "sidecar killed", kills: true, run: func(s *site) {
		s.often(2*time.Second, func() { s.sidecar.Kill(); s.startSidecar() })
	}},
}

// over runs f while the link is of some quality.
func (s *site) over(q netns.Quality, f func()) {
	s.network.SetBetween([]*netns.Host{s.edge}, []*netns.Host{s.core}, q)
	defer s.network.Heal()
	f()
}

// sitOut lets an outage pass in which nothing gets through. The sidecar must say so.
func (s *site) sitOut() {
	<-time.After(*outage)
	s.awaitState("offline", "stalled")
}

// carryOn demands that messages keep arriving for the time of an outage.
func (s *site) carryOn() {
	for began := time.Now(); time.Since(began) < *outage; {
		s.awaitFresh()
	}
}

// often strikes at random moments, over a link so slow that something is always under way.
func (s *site) often(longestPause time.Duration, strike func()) {
	rng := rand.New(rand.NewPCG(*seed, 1))
	s.over(netns.Quality{Delay: 15 * time.Millisecond}, func() {
		for began := time.Now(); time.Since(began) < *outage; strike() {
			<-time.After(time.Duration(rng.Int64N(int64(longestPause))))
		}
	})
}

// Whatever the link does, every acknowledged message arrives, once and in its key's order, and
// forwarding goes on by itself.
func TestEverythingArrivesOnceAndInOrder(t *testing.T) {
	kinds := []kind{ourBroker(), jetStream(t)}
	rows := make([]string, len(kinds)*len(faults))
	t.Cleanup(func() {
		fmt.Print("\n| upstream | fault | sent | acknowledged | arrived | doubled | out of order | caught up after |\n",
			"|---|---|---|---|---|---|---|---|\n", strings.Join(rows, ""), "\n")
	})
	for i := range rows {
		k, fault := kinds[i/len(faults)], faults[i%len(faults)]
		t.Run(k.name+" "+fault.name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, k)
			s.awaitFresh()
			fault.run(s)
			mended := time.Now()
			s.awaitFresh()
			took := time.Since(mended)
			s.stopSending()
			s.await("all that was acknowledged", func() bool {
				return !slices.ContainsFunc(s.acknowledged, func(n int64) bool { return s.arrived[n] == "" })
			})
			s.awaitState("online")
			s.sidecar.Stop()
			s.await("late doubles", func() bool { return true })
			rows[i] = fmt.Sprintf("| %s | %s | %d | %d | %d | %d | %d | %.1f s |\n",
				k.name, fault.name, s.sent.Load(), len(s.acknowledged), len(s.arrived), s.doubled, s.outOfOrder, took.Seconds())
			if refused := s.sent.Load() - int64(len(s.acknowledged)); s.doubled+s.outOfOrder > 0 || refused > 0 && !fault.kills {
				t.Errorf("%d doubled, %d out of order, %d not acknowledged", s.doubled, s.outOfOrder, refused)
			}
		})
	}
}

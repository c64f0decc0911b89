//go:build failover

package failover

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/cluster"
)

func TestRollingRestartFailsNoSendOfARetryingClient(t *testing.T) {
	forBothLayouts(t, func(t *testing.T, l layout) {
		s, _ := newLoadedTrial(t, l, cluster.Options{})
		stop := s.startRetryingProducer("rolling")
		for _, n := range s.Nodes {
			if n.ID != 0 {
				s.Promote(n) // the worst order: each replica is the master when it stops
			}
			n.Stop()
			s.awaitAcks()
			n.Start()
			s.AwaitInSync()
		}
		sent := stop()
		if len(sent) == 0 {
			t.Fatal("no send has succeeded")
		}
		q := s.readQueue("rolling", slices.Max(slices.Collect(maps.Keys(sent)))+1)
		for offset, body := range sent {
			if q.bodies[offset] != body {
				t.Fatalf("offset %d was acknowledged for %s, and has %s", offset, body, q.bodies[offset])
			}
		}
		s.verify()
	})
}

// startRetryingProducer sends through the SDK, to the first queue of a topic. A failed send fails the test.
// stop returns the acknowledged bodies by offset.
func (s *trial) startRetryingProducer(topic string) (stop func() map[int64]string) {
	s.t.Helper()
	s.send(topic, "first", nil)
	c := connectToSite(s.t, s.Group)
	first := client.SelectorFunc(func(*client.Message, []client.Queue) int { return 0 })
	producer, err := client.NewProducer(c, client.ProducerOptions{Group: "retrying", Timeout: harness.Patience, Selector: first})
	if err != nil {
		s.t.Fatal(err)
	}
	sent := map[int64]string{}
	sending, cancel := context.WithCancel(s.t.Context())
	var sender sync.WaitGroup
	sender.Go(func() {
		for i := 0; wake.Sleep(sending, 10*time.Millisecond); i++ {
			body := fmt.Sprint("message ", i)
			result, err := producer.Send(s.t.Context(), client.NewMessage(topic, []byte(body)))
			if err != nil || result.Status != client.SendOK {
				s.t.Errorf("%s: %+v: %v", body, result, err)
				return
			}
			sent[result.QueueOffset] = body
		}
	})
	stop = sync.OnceValue(func() map[int64]string {
		cancel()
		sender.Wait()
		return sent
	})
	s.t.Cleanup(func() { stop() })
	return stop
}

func TestHealthyGroupWorksWithoutControllers(t *testing.T) {
	const outage = 8 * time.Second // more than twice controller.timeout
	forBothLayouts(t, func(t *testing.T, l layout) {
		s, master := newLoadedTrial(t, l, cluster.Options{SeparateControllers: true, Replication: "max_lag: 30s"})
		term := s.status(master).Term
		serveFor := func(d time.Duration) {
			for began := time.Now(); time.Since(began) < d; {
				if by := s.awaitAcks(); by != master || s.status(master).Term != term {
					t.Fatalf("%s was the master of term %d: %v", master, term, s.Describe())
				}
			}
		}
		for _, c := range s.Controllers {
			c.Stop()
		}
		serveFor(outage)
		cluster.Start(s.Controllers...)
		s.RaftLeader()
		serveFor(outage / 2)
		master.Kill()
		s.failOver(master, master.Start)
		s.verify()
	})
}

func TestSiteRecoversFromAPowerCutByItself(t *testing.T) {
	forBothLayouts(t, func(t *testing.T, l layout) {
		s, master := newLoadedTrial(t, l, cluster.Options{LossyDisks: true})
		for range 3 {
			s.awaitClosed("a power cut", master.Disk.FS.Arm(s.rng.IntN(60)))
			cluster.CutPower(s.Nodes...)
			for _, i := range s.rng.Perm(len(s.Nodes)) {
				s.Nodes[i].Start()
			}
			s.awaitAcks()
			master = s.AwaitInSync()
		}
		s.verify()
	})
}

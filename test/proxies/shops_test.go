//go:build system

package proxies

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/test/harness"
)

// A shop is a joined edge with a producer, behind a proxy of its own.
type shop struct {
	*host
	id           string
	proxyAddress string
	proxy        *harness.Child

	stopTraffic  func()
	acknowledged []string // bodies; the producer owns them while it runs
}

func startShop(t *testing.T, id, token string) *shop {
	s := &shop{id: id, proxyAddress: harness.FreeAddr(t)}
	s.connect(t)
	s.host = newEdgeHost(t, s.proxyAddress)
	s.env = append(s.env, quickExit, "SLUICE_RELOAD_WINDOW=3s", "SLUICE_SIDECAR_UPSTREAMS_CORE_BACKOFF_MAX=1s")
	s.run("join", token, "--id", id, "-c", "edge.yaml")
	s.start("edge.yaml", s.HTTP)
	s.startTraffic()
	return s
}

func (s *shop) connect(t *testing.T) { s.proxy = startTinyproxy(t, s.proxyAddress) }

func (s *shop) disconnect() { s.proxy.Kill() }

// crash kills the edge between two messages, and starts it again.
func (s *shop) crash() {
	s.stopTraffic()
	s.Child.Kill()
	s.startAgain()
	s.startTraffic()
}

// startTraffic posts messages to the topic up. The edge must accept each, also while its configuration changes.
func (s *shop) startTraffic() {
	ctx, cancel := context.WithCancel(s.t.Context())
	var producer sync.WaitGroup
	producer.Go(func() {
		for wake.Sleep(ctx, 250*time.Millisecond) {
			body := fmt.Sprintf("%s/%d", s.id, len(s.acknowledged))
			err := tryPost(s.Edge, body)
			if err != nil {
				s.t.Errorf("%s: %v", s.id, err)
				return
			}
			s.acknowledged = append(s.acknowledged, body)
		}
	})
	s.stopTraffic = func() {
		cancel()
		producer.Wait()
	}
	s.t.Cleanup(s.stopTraffic)
}

// awaitStatus waits for a text in the JSON of the edge's status.
func (s *shop) awaitStatus(want string) {
	s.t.Helper()
	poll(s.t, 50*time.Millisecond, func(ctx context.Context) error { return statusHas(ctx, s.Edge, want) })
}

// poll is harness.Eventually for long waits. It outlasts a wave that waits for a silent edge, and pauses between attempts.
func poll(t *testing.T, pause time.Duration, condition func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	err := condition(ctx)
	for err != nil && wake.Sleep(ctx, pause) {
		err = condition(ctx)
	}
	must(t, err)
}

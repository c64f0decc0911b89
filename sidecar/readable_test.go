package sidecar

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
)

func TestStatusWaitsForDispatchAndProbesDoNot(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": newScript(offline)}, func(s *setup) {
			s.DefaultQueues = 1
			s.Lanes = []lanerule.Rule{{Topics: []string{"orders"}, Upstream: "core"}}
		})
		s.must("orders", "first")
		synctest.Wait()
		held := make(chan struct{})
		s.spool.Queue("local", 0).Watch(0, &spool.Watch{Grown: func() { <-held }})
		s.must("local", "blocks the dispatcher")
		synctest.Wait()
		s.must("orders", "second")
		began := time.Now()
		if err := s.sidecar.Progressing(); err != nil || time.Since(began) > 0 {
			t.Errorf("the probe took %v: %v", time.Since(began), err)
		}
		go func() {
			synctest.Wait()
			close(held)
		}()
		if got := s.sidecar.monitor.Report().Backlog; got != 2 {
			t.Errorf("the backlog is %d, want 2", got)
		}
	})
}

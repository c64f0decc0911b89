package edge

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

var errDeposed = errors.New("deposed")

// replicatedPair returns a site whose barrier fails once deposed is set.
func replicatedPair(t *testing.T) (s *site, c *core, deposed *atomic.Bool) {
	s, c = pair(t)
	deposed = new(atomic.Bool)
	s.barrier = func() error {
		if deposed.Load() {
			return errDeposed
		}
		return nil
	}
	s.restart()
	return s, c, deposed
}

func TestDeposedMasterDoesNotUseANewClaim(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, c, deposed := replicatedPair(t)
		s.put("a")
		deposed.Store(true)
		if err := s.fail(0, 1); !errors.Is(err, errDeposed) {
			t.Errorf("got %v", err)
		}
		c.has("")
	})
}

func TestFailedSaveStopsOnlyADeposedMaster(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, c, deposed := replicatedPair(t)
		s.put("a b")
		s.disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if strings.Contains(op.Name, "edge.json") {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		s.send(0, 1)
		deposed.Store(true)
		if err := s.fail(1, 2); !errors.Is(err, errDeposed) {
			t.Errorf("got %v", err)
		}
		c.has("a")
	})
}

func TestDeposedMasterFailsTheCoresProbe(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, c, deposed := replicatedPair(t)
		var toEdge atomic.Pointer[remoting.Conn]
		c.meddle(protocol.OpenLanding, func(_ context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
			toEdge.Store(conn)
			return c.pass(req)
		})
		s.put("a")
		s.send(0, 1)
		for _, live := range []bool{true, false} {
			deposed.Store(!live)
			resp, err := toEdge.Load().Call(t.Context(), protocol.NewRequest(protocol.AnnounceEdge, nil, nil))
			must(t, err)
			if (resp.Err() == nil) != live {
				t.Errorf("live %t: %v", live, resp.Err())
			}
		}
	})
}

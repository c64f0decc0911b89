package sidecar

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// A probedScript has a fixed response to probes.
type probedScript struct {
	*script
	response error
}

func (p probedScript) Features() forward.Features {
	features := p.script.Features()
	features.Probe = func(context.Context) error { return p.response }
	return features
}

func wantVitals(t *testing.T, i *instance, chosen string, want map[string]error) {
	t.Helper()
	got := i.sidecar.Vitals(t.Context(), func(name string) bool { return name == chosen })
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestVitalsCombineProbesAndProblemsOfChosenUpstreams(t *testing.T) {
	bubble(t, func(t *testing.T) {
		failing := newScript(func(int, string, []message.Message) verdict { return verdict{err: errScripted} })
		denied := errors.New("denied")
		i := start(t, t.TempDir(), map[string]forward.Sender{
			"good": probedScript{newScript(nil), nil}, "denied": probedScript{newScript(nil), denied}, "failing": probedScript{failing, nil},
		}, nil)
		i.must("t", "x")
		time.Sleep(time.Second)
		for name, err := range map[string]error{"good": nil, "denied": denied, "failing": fmt.Errorf("offline: %w", errScripted)} {
			wantVitals(t, i, name, map[string]error{"the sidecar": nil, "upstream " + name: err, "upstream " + name + " for topic t": err})
		}
	})
}

func TestVitalsLeaveOutAnUpstreamWithoutBudget(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		edge, _ := startReporting(t, startCluster(t).namesrv, "plant7", lanes.Profile{DailyBudget: 64 << 10})
		wantVitals(t, edge, "core", map[string]error{"the sidecar": nil, "upstream core": nil})
		for range 64 {
			edge.must("orders", noise(1<<10))
			time.Sleep(100 * time.Millisecond)
		}
		wantVitals(t, edge, "core", map[string]error{"the sidecar": nil})
	})
}

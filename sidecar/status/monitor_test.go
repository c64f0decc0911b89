package status

import (
	"errors"
	"iter"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// parts are a spool and lanes that say what a test wants.
type parts struct {
	stats  spool.Stats
	hang   chan struct{}
	lanes  lanes.Status
	wedged error
}

func (p *parts) Stats() spool.Stats {
	if p.hang != nil {
		<-p.hang
	}
	return p.stats
}
func (p *parts) Dispatched() int64              { return 0 }
func (p *parts) Queues() iter.Seq[*spool.Queue] { return slices.Values([]*spool.Queue{}) }
func (p *parts) Status() lanes.Status           { return p.lanes }
func (p *parts) Progressing() error             { return p.wedged }
func (p *parts) monitor() *Monitor {
	return New(routestatus.New(routestatus.Sources{Spool: p, Lanes: p}), Sources{})
}

func oneLane(state lanes.State, backlog int64, rate float64) lanes.Status {
	return lanes.Status{
		Upstreams: []lanes.UpstreamStatus{{Name: "core", State: state, Backlog: backlog}},
		Lanes:     []lanes.LaneStatus{{Upstream: "core", Topic: "orders", State: state, Backlog: backlog, Rate: rate, OldestAge: time.Hour}},
	}
}

func TestProbesFollowProgressAndNeverKillForBeingOffline(t *testing.T) {
	for name, c := range map[string]struct {
		parts
		verdict                    storestatus.Verdict
		healthy, ready, forwarding bool
	}{
		"well":          {parts{lanes: oneLane(lanes.Online, 5, 1)}, storestatus.OK, true, true, true},
		"offline":       {parts{lanes: oneLane(lanes.Offline, 5, 0)}, storestatus.Degraded, true, true, false},
		"nothing moves": {parts{lanes: oneLane(lanes.Stalled, 5, 0)}, storestatus.Degraded, true, true, false},
		"full":          {parts{stats: spool.Stats{Refusing: spool.ErrFull}}, storestatus.Refusing, true, false, false},
		"slow disk":     {parts{stats: spool.Stats{Busy: 10 * time.Second}}, storestatus.Refusing, true, false, false},
		"hung disk":     {parts{stats: spool.Stats{Busy: time.Hour}}, storestatus.Stuck, false, false, false},
		"failed flush":  {parts{stats: spool.Stats{Refusing: spool.ErrBroken}}, storestatus.Stuck, false, false, false},
		"wedged lane":   {parts{wedged: errors.New("wedged")}, storestatus.Stuck, false, false, false},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			m := c.monitor()
			passes := func(h http.HandlerFunc, target string) bool {
				w := httptest.NewRecorder()
				h(w, httptest.NewRequest(http.MethodGet, target, http.NoBody))
				return w.Code == http.StatusOK
			}
			if r := m.Report(); r.Status != c.verdict || (r.Reason == "") != (c.verdict == storestatus.OK) {
				t.Errorf("%s: %s", name, r.Line())
			}
			time.Sleep(72 * time.Hour)
			got := []bool{m.Progressing() == nil, passes(m.ServeHealth, "/"), passes(m.ServeReady, "/"), passes(m.ServeReady, "/?forwarding"), passes(m.ServeStatus, "/")}
			if want := []bool{c.healthy, c.healthy, c.ready, c.forwarding, true}; !slices.Equal(got, want) {
				t.Errorf("%s: progressing, healthy, ready, forwarding, status: %v, want %v", name, got, want)
			}
		})
	}
}

func TestProbesAnswerWhileTheFileSystemHangs(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		p := &parts{hang: make(chan struct{})}
		m := p.monitor()
		if m.Ready() == nil || m.Progressing() != nil {
			t.Error("after seconds it should be progressing and not ready")
		}
		if time.Sleep(time.Minute); m.Progressing() == nil {
			t.Error("still progressing")
		}
		if close(p.hang); m.Ready() != nil {
			t.Error("not ready again")
		}
	})
}

func TestDispatcherIsStuckOnlyWhenItDoesNotEvenTry(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		p := &parts{stats: spool.Stats{DispatchBehind: 100}}
		m := p.monitor()
		for _, figure := range []*int64{&p.stats.MaxOffset, &p.stats.DispatchedOffset, &p.stats.DispatchErrors} {
			if *figure++; m.Progressing() != nil {
				t.Errorf("stuck with %+v", p.stats)
			}
			time.Sleep(time.Hour)
		}
		if m.Progressing() == nil {
			t.Error("still progressing")
		}
	})
}

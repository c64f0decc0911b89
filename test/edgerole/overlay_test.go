package edgerole

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

const goodOverlay = "sidecar: {upstreams: {core: {rate: 1MiB}}, streams: [{name: new, topics: [t]}]}"

// A managedShop is an edge that the core configures. It may send only to the topic t.
type managedShop struct {
	*shop
	core *core
	dir  string
}

func startManaged(t *testing.T, settings ...string) *managedShop {
	s := &managedShop{core: startCluster(t), dir: t.TempDir()}
	token := s.core.token(&enroll.Identity{Edge: "shop", Send: []string{"t"}, Receive: []string{"commands"}})
	s.run(append(settings, "sidecar.upstreams.core.token="+token.Text())...)
	time.Sleep(10 * time.Second)
	return s
}

func (s *managedShop) run(settings ...string) {
	host := s.core.newHost()
	s.shop = s.core.runShop(host, host, s.dir, append([]string{managed}, settings...)...)
}

func (s *managedShop) begin(r fleet.Rollout) fleet.Version {
	r.Edges = []string{"*"}
	started, err := s.core.admin.caller().StartRollout(s.t.Context(), r)
	fixture.Must(s.t, err)
	return started.Version
}

// await returns "done", or why the newest roll-out has stopped.
func (s *managedShop) await() string {
	for range 300 {
		time.Sleep(time.Second)
		all := s.core.Broker().Edges().Manager().Rollouts()
		if p := all.Progress(all[0], []fleet.Edge{s.core.listed("shop").Edge}); p.Stop != nil {
			return p.Stop.Cause
		} else if p.Done == 1 {
			return p.State
		}
	}
	return "no result"
}

func (s *managedShop) roll(r fleet.Rollout) string {
	s.begin(r)
	return s.await()
}

func (s *managedShop) wantRate(want string) {
	s.t.Helper()
	if got := s.Config().Sidecar.Upstreams["core"].Rate.String(); got != want {
		s.t.Errorf("the rate is %s, want %s", got, want)
	}
}

func TestHarmfulOverlaysStopTheirRollout(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startManaged(t)
		s.core.admin.must(send(protocol.SendMessageV2, "payroll", "x"))
		random := make([]byte, 50<<10)
		source := rand.NewChaCha8([32]byte{})
		for range 8 { // more than the budget below
			_, _ = source.Read(random) // it never fails
			s.send("t", string(random))
		}
		wantText(t, s.roll(fleet.Rollout{Text: goodOverlay}), "done")
		cases := [][2]string{
			{"sidecar.downlinks.d: {upstream: core, from: payroll}", "has no permission to access Topic:payroll"},
			{"sidecar.downlinks.d: {upstream: core, from: 'commands-{edge}'}", "downlink d does not work"}, // the topic does not exist
			{"sidecar.routes: [{topics: ['*'], upstream: core, rename: payroll}]", "rejected: upstream core would deny the route of t"},
			{"sidecar.upstreams.core.daily_budget: 300KiB", "is used up"},
			{"sidecar.upstreams.core.daily_budget: 250KiB", "cuts the edge off"},
			{"sidecar.upstreams.core.rate: 1", "cuts the edge off"},
			{"sidecar.upstreams.core.url: sluice://10.0.0.9:1", "can set only"},
		}
		for i, c := range cases {
			wantText(t, s.roll(fleet.Rollout{Text: c[0]}), c[1])
			s.wantRate("1MiB")
			s.send("t", fmt.Sprint(i))
			if r := s.after(10 * time.Second); r.Status != "ok" || !r.Drained() {
				t.Errorf("after %s the edge has a backlog, or the problems %q", c[0], r.Problems)
			}
			if problems := s.core.listed("shop").Problems; len(problems) != 1 || problems[0].Code != "rollout-failed" {
				t.Errorf("after %s the core lists %+v", c[0], problems)
			}
		}
		s.wantReconciled()
	})
}

func TestOverlayThatBreaksARouteUnderTrafficIsRolledBack(t *testing.T) {
	fixture.Slow(t)
	large := strings.Repeat("x", 50<<10)
	for lanes, cause := range map[string]string{
		"[{topics: [t], upstream: core, body: '{body}{body}'}]":             "which are dead letters now",
		"[{topics: [t], upstream: down}, {topics: ['u*'], upstream: core}]": "upstream down for topic t does not work",
	} {
		fixture.Bubble(t, func(t *testing.T) {
			s := startManaged(t, "sidecar.upstreams.down={kind: rocketmq, namesrv: ['10.0.0.1:1']}")
			s.send("t", "before")
			time.Sleep(time.Second)
			s.begin(fleet.Rollout{Text: "sidecar.routes: " + lanes, AllowDrop: true})
			time.Sleep(10 * time.Second)
			s.send("t", large)
			wantText(t, s.await(), cause)
			replay := fleet.Call{Edge: "shop", Method: "POST", Path: "/v1/dlq/replay"}
			fixture.Must(t, fleet.Transport(s.core.admin.caller().Send).Do(t.Context(), replay, struct{}{}, nil))
			if r := s.after(10 * time.Second); r.Status != "ok" || r.Remaining().Total > 0 {
				t.Errorf("%s has left %d messages, and the problems %q", lanes, r.Remaining().Total, r.Problems)
			}
			if n := s.core.listed("shop").Messages; n != 2 {
				t.Errorf("with %s the core has %d messages, want 2", lanes, n)
			}
		})
	}
}

func TestOverlayDropsMessagesOnlyWhenAllowed(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startManaged(t)
		for range 5 {
			s.send("denied", "waits")
		}
		time.Sleep(5 * time.Second)
		good := s.begin(fleet.Rollout{Text: "sidecar.streams: [{name: new, topics: [denied]}]"})
		wantText(t, s.await(), "done")
		dropping := []string{
			"sidecar.streams: [{name: new, topics: [denied], ttl: 1s}]",
			"sidecar.streams: [{name: new, topics: [denied], max_messages: 1, when_full: drop-oldest}]",
			"sidecar.streams: [{name: new, topics: [denied], order: latest-wins}]",
			"sidecar.removed_streams.discard: [new]",
			"sidecar.routes: [{topics: [t], upstream: core}]",
			"sidecar.routes: [{topics: ['*'], upstream: core, filter: 'a = 1'}]",
		}
		for _, text := range dropping {
			wantText(t, s.roll(fleet.Rollout{Text: text}), "needs --allow-drop")
		}
		wantText(t, s.roll(fleet.Rollout{Undoes: good}), "done") // the stream drains
		if left := s.after(time.Second).Remaining().Total; left != 5 {
			t.Errorf("%d messages are left, want 5", left)
		}
		wantText(t, s.roll(fleet.Rollout{Text: dropping[0], AllowDrop: true}), "done")
		if r := s.after(time.Minute); !r.Drained() {
			t.Errorf("%d messages have not expired", r.Remaining().Total)
		}
	})
}

func TestFilterOnARelayedTopicMustBeAllowed(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startManaged(t, "sidecar.upstreams.out={kind: http, url: 'http://10.0.0.1:1'}", "sidecar.downlinks.d={upstream: core, from: commands}",
			"sidecar.routes=[{topics: [t, commands], upstream: core}, {topics: [commands], upstream: out}]")
		s.core.admin.must(send(protocol.SendMessageV2, "commands", "waits"))
		time.Sleep(time.Minute)
		const lanes = "sidecar.routes: [{topics: [t], upstream: core}, {topics: [commands], upstream: out, filter: '%s'}]"
		wantText(t, s.roll(fleet.Rollout{Text: fmt.Sprintf(lanes, "a = 1")}), "a new filter keeps messages of commands from upstream out")
		wantText(t, s.roll(fleet.Rollout{Text: fmt.Sprintf(lanes, "")}), "done") // commands never went back to the core
	})
}

func TestOverlayThatTurnsProducersAwayIsRolledBack(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startManaged(t)
		s.begin(fleet.Rollout{Text: "sidecar.streams: [{name: small, topics: [t], max_bytes: 100}]"})
		time.Sleep(10 * time.Second)
		if _, err := s.producer.Send(t.Context(), client.NewMessage("t", make([]byte, 200))); err == nil {
			t.Error("the overlay is not in force")
		}
		wantText(t, s.await(), "stream small has rejected")
	})
}

func TestOverlayDiscardsAStreamOnlyOnce(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startManaged(t)
		wantText(t, s.roll(fleet.Rollout{Text: "sidecar.removed_streams.discard: [x]"}), "done")
		s.begin(fleet.Rollout{Text: "sidecar.streams: [{name: x, topics: [denied]}]"})
		time.Sleep(5 * time.Second)
		s.send("denied", "waits")
		s.Stop()
		s.run()
		if left := s.after(time.Minute).Remaining().Total; left != 1 {
			t.Errorf("%d messages are left, want 1", left)
		}
	})
}

func TestReadsLeaveTheBudgetForARollout(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := startManaged(t, "sidecar.upstreams.core.daily_budget=150KiB")
		var body string
		for calls := 0; calls < 1000 && !strings.HasPrefix(body, "error"); calls++ {
			body = s.core.admin.callEdge("shop", "GET /v1/status")
			time.Sleep(time.Second)
		}
		wantText(t, body, "too little of the edge's daily budget")
		wantText(t, s.roll(fleet.Rollout{Text: "sidecar.upstreams.core.daily_budget: 1MiB"}), "done")
	})
}

func TestBacklogOutlastsAnOverlayThatStopsCounting(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const own, spare = "sidecar.streams=[{name: s, topics: [denied], ttl: 5s}]", "sidecar.upstreams.spare={kind: http, url: 'http://10.0.0.1:1'}"
		s := startManaged(t, own, spare)
		wantText(t, s.roll(fleet.Rollout{Text: "sidecar: {streams: [{name: s, topics: [denied]}], upstreams: {spare: {rate: 1MiB}}}"}), "done")
		s.send("denied", "waits")
		for _, settings := range [][]string{{own}, {own, spare, "sidecar.remote=read"}, {own, spare, "sidecar.remote=off"}} {
			s.Stop()
			s.run(settings...)
			if left := s.after(time.Minute).Remaining().Total; left != 1 {
				t.Fatalf("with %q, %d messages are left", settings, left)
			}
		}
	})
}

func TestInterruptedHealthWindowStopsNoRollout(t *testing.T) {
	fixture.Slow(t)
	for name, interrupt := range map[string]func(*managedShop){
		"outage": func(s *managedShop) {
			defer s.core.site.Block(coreAddress, s.core.last)()
			time.Sleep(time.Minute)
		},
		"restart of the core": func(s *managedShop) {
			s.core.Stop()
			time.Sleep(time.Minute)
			s.core.start()
		},
		"restart of the edge": func(s *managedShop) {
			s.Stop()
			s.run()
		},
		"reload": func(s *managedShop) {
			_, err := s.Reload(s.t.Context())
			fixture.Must(s.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s := startManaged(t)
				s.begin(fleet.Rollout{Text: goodOverlay})
				time.Sleep(10 * time.Second)
				s.wantRate("1MiB")
				interrupt(s)
				s.wantRate("0")
				wantText(t, s.await(), "done")
				s.wantRate("1MiB")
			})
		})
	}
}

func TestOverlayOutlastsRestartsAndReloadsWithoutTheCore(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const profile = "sidecar.upstreams.core.profiles=[{name: lte}]"
		s := startManaged(t, profile)
		wantText(t, s.roll(fleet.Rollout{Text: "sidecar.upstreams.core: {rate: 1MiB, profile: lte}"}), "done")
		s.core.Stop()
		s.Stop()
		s.run(profile, "sidecar.remote=off")
		s.wantRate("0")
		s.Stop()
		s.run() // the overlay does not fit this
		wantText(t, strings.Join(s.after(time.Second).Problems, "\n"), "the overlay from the core is not in force")
		s.Stop()
		s.run(profile)
		s.wantRate("1MiB")
		_, err := s.Reload(t.Context())
		fixture.Must(t, err)
		s.wantRate("1MiB")

		s.Stop()
		s.core.start()
		s.run()
		time.Sleep(10 * time.Second)
		wantText(t, s.await(), "done") // one edge's local edit stops no roll-out
		wantText(t, s.roll(fleet.Rollout{Undoes: "1"}), "done")
		wantText(t, string(s.after(time.Second).Status), "ok")
	})
}

// The saved text stands for that of a later release.
func TestNoSavedOverlayStopsAStartOrCostsTheBacklog(t *testing.T) {
	fixture.Slow(t)
	for text, want := range map[string]struct{ problem, rate string }{
		"sidecar: {later: true, upstreams: {core: {rate: 1MiB}}, streams: [{name: s, topics: [denied], later: 1}]}": {"has left out a part of the overlay", "1MiB"},
		"sidecar.streams: [{name: s, topics: [denied], weight: 5000}]":                                              {"the overlay from the core is not in force", "0"},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			const own = "sidecar.streams=[{name: s, topics: [denied], ttl: 5s}]"
			s := startManaged(t, own)
			wantText(t, s.roll(fleet.Rollout{Text: "sidecar.streams: [{name: s, topics: [denied]}]"}), "done")
			s.send("denied", "waits")
			s.Stop()
			file := state.NewFile(segment.OS(), filepath.Join(s.dir, "sidecar", "lanes", "overlay.json"), slog.New(slog.DiscardHandler))
			saved, err := state.LoadValue[struct{ Version, Text string }](file)
			saved.Text = text
			fixture.Must(t, err, file.Save(state.JSON(saved)))
			s.run(own)
			report := s.after(time.Minute)
			wantText(t, strings.Join(report.Problems, "\n"), want.problem)
			s.wantRate(want.rate)
			if left := report.Remaining().Total; left != 1 {
				t.Errorf("%d messages are left", left)
			}
		})
	}
}

package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// A modelFleet is two masters, and edges that test an overlay for 30 s. The text "bad" cuts them off for that time,
// and the text "needs {edge}" fails unless the core has a topic with the edge's id.
type modelFleet struct {
	t     *testing.T
	dir   string
	disks [2]fillableDisk

	mu          sync.Mutex
	masters     [2]*Table // nil while it is down
	stop        [2]func()
	edges       map[string]*modelEdge
	topics      map[string]bool
	most, tried int // health windows at once, and failed ones
}

func newModelFleet(t *testing.T, edges int) *modelFleet {
	f := &modelFleet{t: t, dir: t.TempDir(), edges: map[string]*modelEdge{}, topics: map[string]bool{}}
	for i := range edges {
		f.edges[fmt.Sprint("shop-", i)] = new(modelEdge)
	}
	for i := range f.masters {
		f.disks[i].FS = segment.OS()
		f.start(i)
	}
	return f
}

// A fillableDisk opens no file while it is full.
type fillableDisk struct {
	segment.FS
	full atomic.Bool
}

func (d *fillableDisk) Create(name string) (segment.File, error) {
	if d.full.Load() {
		return nil, syscall.ENOSPC
	}
	return d.FS.Create(name)
}

func (d *fillableDisk) Open(name string) (segment.File, error) {
	if d.full.Load() {
		return nil, syscall.ENOSPC
	}
	return d.FS.Open(name)
}

type modelEdge struct {
	Config
	master       int
	offline, cut bool
}

type modelAccess struct {
	owners
	*modelFleet
	master int
}

func (a modelAccess) Connections(id string) []Caller {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e := a.edges[id]; e != nil && e.master == a.master && !e.offline && !e.cut {
		return []Caller{a.serveEdge}
	}
	return nil
}

func (f *modelFleet) serveEdge(_ context.Context, req *protocol.Command) (*protocol.Command, error) {
	if len(req.Body) == 0 {
		return Response{}.Command(), nil
	}
	call, _ := ParseCall(req)
	f.mu.Lock()
	defer f.mu.Unlock()
	var order Order
	e := f.edges[call.Edge]
	switch {
	case e == nil:
		return nil, errors.New("gone")
	case json.Unmarshal(call.Body, &order) != nil, e.Trial != "", e.Version != order.From:
	case order.To == order.From:
		e.Decision, e.Failed = order.Decision, ""
	case e.Failed != order.Rollout || order.Retry:
		f.beginLocked(e, order, f.worksLocked(order.Text, call.Edge))
	}
	if e.cut {
		return nil, errors.New("cut off")
	}
	body, _ := json.Marshal(Outcome{e.Config, "harm"})
	return NewResponse(http.StatusOK, body).Command(), nil
}

func (f *modelFleet) worksLocked(text, edge string) bool {
	return text != "bad" && (text != "needs {edge}" || f.topics[edge])
}

func (f *modelFleet) listTopics(context.Context) ([]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Keys(f.topics)), nil
}

func (f *modelFleet) beginLocked(e *modelEdge, order Order, works bool) {
	e.Trial, e.Failed, e.cut = order.Rollout, "", order.Text == "bad"
	trying := 0
	for _, other := range f.edges {
		if other.Trial != "" {
			trying++
		}
	}
	f.most = max(f.most, trying)
	time.AfterFunc(30*time.Second, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if !works {
			e.Trial, e.Failed, e.cut, f.tried = "", order.Rollout, false, f.tried+1
			return
		}
		e.Version, e.Previous, e.Trial = order.To, e.Version, ""
		e.Decision = order.Decision
	})
}

func (f *modelFleet) callerOf(master int) Caller {
	return func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
		f.mu.Lock()
		table := f.masters[master]
		f.mu.Unlock()
		digest, lists := req.Fields.Get(FieldDigest)
		switch {
		case table == nil:
			return nil, errors.New("down")
		case lists:
			return protocol.NewJSONResponse(nil, new(table.manager.List(string(digest))))
		case len(req.Body) == 0:
			return Response{}.Command(), nil
		}
		call, _ := ParseCall(req)
		r, err := table.Call(ctx, call)
		return r.Command(), err
	}
}

func (f *modelFleet) change(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *modelFleet) start(i int) {
	table := Open(Options{
		FS: &f.disks[i], Path: filepath.Join(f.dir, fmt.Sprint(i)), Access: modelAccess{nil, f, i}, Logger: slog.New(slog.DiscardHandler),
		Topics: f.listTopics,
		Peers: func(context.Context) (map[string]Caller, error) {
			return map[string]Caller{"other": f.callerOf(1 - i)}, nil
		},
	})
	ctx, cancel := context.WithCancel(f.t.Context())
	var running sync.WaitGroup
	running.Go(func() { table.manager.run(ctx) }) // the list is never saved, as in a crash
	f.change(func() { f.masters[i] = table })
	f.stop[i] = func() {
		f.change(func() { f.masters[i] = nil })
		cancel()
		running.Wait()
	}
	f.t.Cleanup(f.stop[i])
}

// pass lets the edges report every ten seconds. Those of a master that is down move to the other.
func (f *modelFleet) pass(d time.Duration) {
	for ; d > 0; d -= 10 * time.Second {
		for id, e := range f.edges {
			var now modelEdge
			f.change(func() {
				if f.masters[e.master] == nil {
					e.master = 1 - e.master
				}
				now = *e
			})
			if !now.offline && !now.cut {
				fixture.Must(f.t, f.masters[now.master].Report(Report{id, Figures{Remote: Manage, Config: now.Config}}, Peer{}))
			}
		}
		time.Sleep(min(d, 10*time.Second))
	}
}

// roll runs a roll-out through a fail-over, with some edges offline at first.
func (f *modelFleet) roll(random *rand.Rand, r Rollout) Version {
	f.change(func() {
		for i := range len(f.edges) {
			e := f.edges[fmt.Sprint("shop-", i)]
			e.master, e.offline = random.IntN(2), random.IntN(4) == 0
		}
	})
	f.pass(time.Second)
	r.Edges, r.Wave = []string{"shop-*"}, 2
	started, err := f.masters[random.IntN(2)].manager.Start(f.t.Context(), r)
	fixture.Must(f.t, err)
	f.pass(time.Duration(random.IntN(70_000)) * time.Millisecond)
	failing := random.IntN(2)
	f.stop[failing]()
	f.pass(time.Duration(random.IntN(40)) * time.Second)
	f.start(failing)
	f.pass(5 * time.Minute)
	for _, e := range f.edges {
		f.change(func() { e.offline = false })
	}
	f.pass(10 * time.Minute)
	return started.Version
}

func (f *modelFleet) wantEverywhere(v Version) {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, e := range f.edges {
		if e.Version != v {
			f.t.Errorf("%s has %+v, want %q", id, e.Config, v)
		}
	}
}

func TestWavesHoldAcrossMastersAndFailovers(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(12) {
		fixture.Bubble(t, func(t *testing.T) {
			t.Log("seed", seed)
			f, random := newModelFleet(t, 7), rand.New(rand.NewPCG(seed, 0))
			good := f.roll(random, Rollout{Text: "good"})
			f.wantEverywhere(good)
			bad := f.roll(random, Rollout{Text: "bad"})
			f.wantEverywhere(good)
			f.roll(random, Rollout{Undoes: good})
			f.wantEverywhere("")
			for _, master := range f.masters {
				if r := master.manager.Rollouts().Find(string(bad)); !r.Stopped() || r.Stop.Cause != "harm" {
					t.Errorf("the bad roll-out is %+v", r)
				}
			}
			if f.most != 2 || f.tried > 2 {
				t.Errorf("%d edges were changed at once, and %d have tried the bad file; want at most a wave of 2", f.most, f.tried)
			}
		})
	}
}

// startAt starts a roll-out at a master, and returns within the health window of its first wave.
func (f *modelFleet) startAt(master int, r Rollout) Version {
	f.pass(10 * time.Second)
	r.Edges = []string{"shop-*"}
	started, err := f.masters[master].manager.Start(f.t.Context(), r)
	fixture.Must(f.t, err)
	f.pass(10 * time.Second)
	return started.Version
}

func TestFullDiskOfOneMasterHoldsUpNoOther(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		f := newModelFleet(t, 2)
		late := f.edges["shop-1"]
		f.change(func() { late.master, late.offline = 1, true })
		v := f.startAt(0, Rollout{Text: "good"})
		f.disks[0].full.Store(true)
		f.change(func() { late.offline = false })
		f.pass(5 * time.Minute)
		f.wantEverywhere(v)
	})
}

func TestResumedWaveSendsNoOrderOfARolloutThatWasTakenBack(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		f := newModelFleet(t, 1)
		edge := f.edges["shop-0"]
		f.change(func() { edge.offline = true })
		v := f.startAt(0, Rollout{Text: "bad"})
		f.stop[0]()
		crashed := Open(Options{FS: segment.OS(), Path: filepath.Join(f.dir, "0"), Logger: slog.New(slog.DiscardHandler)})
		fixture.Must(t, crashed.manager.update(func(s *savedRollouts) { s.Wave = &wave{v, []string{"shop-0"}} }))
		f.startAt(1, Rollout{Undoes: v})
		f.change(func() { edge.master, edge.offline = 0, false })
		f.start(0)
		f.pass(5 * time.Minute)
		f.change(func() {
			if f.tried > 0 {
				t.Error("the edge has tried the file")
			}
		})
	})
}

func TestLateEdgeFailsAloneAndTriesAgainAfterAChange(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		f := newModelFleet(t, 3)
		f.change(func() {
			f.topics["shop-0"], f.topics["shop-2"], f.edges["shop-1"].offline, f.edges["shop-2"].offline = true, true, true, true
		})
		v := f.startAt(0, Rollout{Text: "needs {edge}"})
		f.pass(time.Minute)
		for _, id := range []string{"shop-1", "shop-2"} {
			f.change(func() { f.edges[id].offline = false })
			f.pass(10 * time.Minute)
		}
		f.change(func() { f.topics["unrelated"] = true })
		f.pass(time.Minute)
		if got, want := fmt.Sprint(f.listed("shop-1").configProblems()), string(v)+": harm"; !strings.Contains(got, want) {
			t.Errorf("the list has %s, want %q", got, want)
		}
		f.change(func() {
			if f.tried != 1 || f.edges["shop-2"].Version != v {
				t.Errorf("after %d failed attempts the next edge has %+v", f.tried, f.edges["shop-2"])
			}
			f.topics["shop-1"] = true
		})
		f.pass(time.Minute)
		f.wantEverywhere(v)
	})
}

func TestRolloutRunsOnThroughARestartOfTheCore(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		f := newModelFleet(t, 3)
		f.change(func() { f.topics["shop-0"] = true })
		v := f.startAt(0, Rollout{Text: "needs {edge}"})
		f.stop[0]()
		f.change(func() { f.edges["shop-1"].offline, f.edges["shop-2"].offline = true, true })
		f.start(0)
		f.pass(time.Minute)
		f.change(func() { f.edges["shop-1"].offline = false })
		f.pass(5 * time.Minute)
		if r := f.masters[1].manager.Rollouts().get(v); !r.Stopped() {
			t.Errorf("the roll-out is %+v", r)
		}
	})
}

// listed returns an edge as the list of all masters has it.
func (f *modelFleet) listed(id string) *Edge {
	all := Merge(f.masters[0].List(), f.masters[1].List())
	return &all[slices.IndexFunc(all, func(e Edge) bool { return e.ID == id })]
}

package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// A modelFleet is two masters, and edges that test an overlay for 30 s. The text "bad" cuts them off for that time.
type modelFleet struct {
	t   *testing.T
	dir string

	mu          sync.Mutex
	masters     [2]*Table // nil while it is down
	stop        [2]func()
	edges       map[string]*modelEdge
	most, tried int // health windows at once, and of bad files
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
	if e := a.edges[id]; e.master == a.master && !e.offline && !e.cut {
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
	if json.Unmarshal(call.Body, &order) == nil && e.Trial == "" && e.Version == order.From && e.Failed != order.Rollout {
		f.beginLocked(e, order)
	}
	if e.cut {
		return nil, errors.New("cut off")
	}
	body, _ := json.Marshal(Outcome{e.Config, "harm"})
	return NewResponse(http.StatusOK, body).Command(), nil
}

func (f *modelFleet) beginLocked(e *modelEdge, order Order) {
	e.Trial, e.cut = order.Rollout, order.Text == "bad"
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
		if e.cut {
			e.Trial, e.Failed, e.cut, f.tried = "", order.Rollout, false, f.tried+1
		} else {
			e.Config = Config{Version: order.To, Previous: e.Version}
		}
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
		FS: segment.OS(), Path: filepath.Join(f.dir, fmt.Sprint(i)), Access: modelAccess{nil, f, i}, Logger: slog.New(slog.DiscardHandler),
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
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			t.Log("seed", seed)
			f, random := &modelFleet{t: t, dir: t.TempDir(), edges: map[string]*modelEdge{}}, rand.New(rand.NewPCG(seed, 0))
			for i := range 7 {
				f.edges[fmt.Sprint("shop-", i)] = new(modelEdge)
			}
			f.start(0)
			f.start(1)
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

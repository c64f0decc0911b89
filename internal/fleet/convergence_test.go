package fleet

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// An operatedFleet is a modelFleet with an operator, who keeps a record of the decisions that the core should know.
type operatedFleet struct {
	*modelFleet
	random    *rand.Rand
	decisions []decided // the oldest first
	backup    string    // a directory; empty if there is none
	backedUp  int       // the length of decisions in it
	restored  bool
	images    map[string]Config  // backups of edges
	pinned    map[string]Version // what an edge must keep, because it has followed a decision that the core has lost
	finished  map[Version]bool
}

type decided struct {
	*Rollout
	ids []string // to which it applies
}

var (
	modelIDs      = []string{"shop-0", "shop-1", "shop-2", "shop-3", "plant-0", "plant-1"}
	modelAudience = []struct{ patterns, ids []string }{
		{[]string{"*"}, modelIDs},
		{[]string{"shop-*"}, modelIDs[:4]},
		{[]string{"shop-1"}, modelIDs[1:2]},
		{[]string{"!shop-0", "*"}, modelIDs[1:]},
	}
)

func pick[T any](random *rand.Rand, all []T) T { return all[random.IntN(len(all))] }

func (f *operatedFleet) decide(r Rollout, ids []string) {
	started, err := pick(f.random, f.masters[:]).manager.Start(f.t.Context(), r)
	fixture.Must(f.t, err)
	f.t.Logf("%s: %q undoes %q for %v", started.Version, r.Text, r.Undoes, started.Edges)
	f.decisions = append(f.decisions, decided{started, ids})
	for _, id := range ids {
		delete(f.pinned, id)
	}
}

// chosen returns the roll-out whose file the operator has last chosen for an id, or an empty one.
func (f *operatedFleet) chosen(id string) *Rollout {
	undone := map[Version]bool{}
	for _, d := range slices.Backward(f.decisions) {
		undone[d.Undoes] = true
		if d.Undoes == "" && !undone[d.Version] && slices.Contains(d.ids, id) {
			return f.masters[0].manager.Rollouts().get(d.Version)
		}
	}
	return new(Rollout)
}

// changeEdge does one of the things that happen to edges.
func (f *operatedFleet) changeEdge() {
	id, other, action := pick(f.random, modelIDs), pick(f.random, modelIDs), f.random.IntN(8)
	f.mu.Lock()
	defer f.mu.Unlock()
	image, hasImage := f.images[id]
	next := &modelEdge{master: f.random.IntN(2)}
	switch e := f.edges[id]; {
	case e == nil && f.edges[other] != nil && action < 4:
		f.t.Log(id, "is a clone of", other)
		next.Config = f.edges[other].Config
	case e == nil, action == 0:
		f.t.Log(id, "is a new host")
	case action == 1 && hasImage:
		f.t.Log(id, "is restored")
		next.Config = image
	case action < 4:
		f.images[id], f.topics[id] = e.Config, true
		return
	default:
		f.t.Log(id, "was offline:", e.offline)
		e.offline, e.master = !e.offline, next.master
		return
	}
	next.Trial = ""
	f.edges[id] = next
	delete(f.pinned, id)
}

// pin notes the overlays of the edges that have followed one of some decisions.
func (f *operatedFleet) pin(lost []decided) {
	for _, d := range lost {
		for _, id := range d.ids {
			e := f.edges[id]
			followed := e != nil && !e.offline && e.Failed == "" && !f.listed(id).ConfigHeld
			if followed && !f.masters[0].manager.Rollouts().get(d.Version).Stopped() {
				f.pinned[id] = e.Version
			}
		}
	}
}

// restore replaces the state of the core with its backup, or else makes one.
func (f *operatedFleet) restore() {
	f.pass(10 * time.Minute)
	if f.backup != "" {
		f.pin(f.decisions[f.backedUp:])
	}
	f.stop[0]()
	f.stop[1]()
	defer f.start(0)
	defer f.start(1)
	if f.backup == "" {
		f.backup, f.backedUp = filepath.Join(f.t.TempDir(), "backup"), len(f.decisions)
		fixture.Must(f.t, os.CopyFS(f.backup, os.DirFS(f.dir)))
		return
	}
	f.t.Log("the core is restored to", f.backedUp, "decisions")
	fixture.Must(f.t, os.RemoveAll(f.dir))
	fixture.Must(f.t, os.CopyFS(f.dir, os.DirFS(f.backup)))
	f.decisions, f.backup, f.restored = f.decisions[:f.backedUp], "", true
	clear(f.finished)
}

func (f *operatedFleet) act() {
	switch action := f.random.IntN(12); {
	case action < 3:
		to := pick(f.random, modelAudience)
		f.decide(Rollout{Edges: to.patterns, Text: pick(f.random, []string{"good", "good", "needs {edge}", "needs {edge}", "bad"})}, to.ids)
	case action < 5 && len(f.decisions) > 0:
		if d := pick(f.random, f.decisions[len(f.decisions)/2:]); d.Undoes == "" {
			f.decide(Rollout{Undoes: d.Version}, d.ids)
		}
	case action == 5:
		failing := f.random.IntN(2)
		f.stop[failing]()
		f.pass(time.Duration(f.random.IntN(90)) * time.Second)
		f.start(failing)
	case action < 8:
		f.restore()
	default:
		f.changeEdge()
	}
	f.pass(time.Duration(1+f.random.IntN(100)) * time.Second)
	for _, r := range f.masters[0].manager.Rollouts() {
		if f.finished[r.Version] && !r.Finished || r.Finished && r.Stop != nil {
			f.t.Errorf("a finished roll-out has become %+v", r)
		}
		f.finished[r.Version] = r.Finished
	}
}

// checkAtRest wants each connected edge to have the chosen file, unless the list gives a true reason.
func (f *operatedFleet) checkAtRest() {
	f.pass(15 * time.Minute)
	for _, id := range slices.Sorted(maps.Keys(f.edges)) {
		var e modelEdge
		var works bool
		chosen := f.chosen(id)
		f.change(func() { e, works = *f.edges[id], f.worksLocked(chosen.Text, id) })
		if e.offline {
			continue
		}
		var codes []string
		for _, p := range f.listed(id).configProblems() {
			codes = append(codes, p.Code)
		}
		pinned, isPinned := f.pinned[id]
		right := e.Version == chosen.Version
		switch {
		case isPinned && e.Version != pinned:
			right = false
		case right:
			right = len(codes) == 0 || f.masters[0].manager.Rollouts().stoppedFor(id) != nil
		case slices.Contains(codes, codeConfigUnknown):
			right = f.restored
		case slices.Contains(codes, codeRolloutFailed):
			right = chosen.Stopped() || !works || f.masters[0].manager.Rollouts().stoppedFor(id) != nil
		case slices.Contains(codes, codeConfigBehind):
			right = chosen.Stopped()
		}
		if !right {
			f.t.Fatalf("%s has %+v and the problems %v; chosen is %+v, and pinned %q", id, e.Config, codes, chosen, pinned)
		}
	}
}

func TestEachEdgeHasTheChosenFileOrTheListSaysWhyNot(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				f := &operatedFleet{
					modelFleet: newModelFleet(t, 3), random: rand.New(rand.NewPCG(seed, 1)),
					images: map[string]Config{}, pinned: map[string]Version{}, finished: map[Version]bool{},
				}
				for range 4 {
					for range 6 {
						f.act()
					}
					f.checkAtRest()
				}
			})
		})
	}
}

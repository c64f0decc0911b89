package enroll

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestIdentityPassesBetweenAPairAndItsHost(t *testing.T) {
	core := newFakeCore(t)
	first, _ := core.joined(Claims{})
	o := MemberOptions{Dir: first.o.Dir, Store: t.TempDir()}
	for i := range 4 {
		o.Master = i%2 == 0
		m, err := core.run(o)
		if err != nil || !core.hasKeyOf(m) {
			t.Fatalf("run %d has an old key: %v", i, err)
		}
		core.renewAged(m)
	}
}

func TestPairIgnoresWhatItsHostHasBeenBefore(t *testing.T) {
	core, store := newFakeCore(t), t.TempDir()
	first, _ := core.joined(Claims{Edge: "pair"})
	openMember(t, MemberOptions{Dir: first.o.Dir, Store: store, Master: true}).TakeOver()
	core = newFakeCore(t)
	core.now = core.now.Add(time.Hour)
	former, _ := core.joined(Claims{Edge: "former"})
	core.renewAged(former)
	if m := openMember(t, MemberOptions{Dir: former.o.Dir, Store: store, Master: true}); m.Edge() != "pair" {
		t.Errorf("the pair has become edge %s", m.Edge())
	}
}

func TestMasterOffersNoKeyThatItsSlaveLacks(t *testing.T) {
	core, store := newFakeCore(t), t.TempDir()
	first, _ := core.joined(Claims{})
	must(t, os.Mkdir(filepath.Join(store, "config"), 0o750))
	fsys, err := faultfs.New(store)
	must(t, err)
	m, err := core.run(MemberOptions{Dir: first.o.Dir, Store: store, Master: true, FS: fsys})
	must(t, err)
	fsys.SetHook(func(faultfs.Op) *faultfs.Fault { return &faultfs.Fault{Err: state.ErrSteppedDown} })
	core.renewAged(m)
	if !core.hasKeyOf(first) {
		t.Error("the core has a key that only a deposed master knows")
	}
}

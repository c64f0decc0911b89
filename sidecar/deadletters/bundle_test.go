package deadletters

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func (r *rig) setAside(names ...string) {
	r.t.Helper()
	var ms []message.Message
	for _, name := range names {
		m, _ := order(name)
		ms = append(ms, *m)
	}
	r.must(nil, r.SetAside(r.t.Context(), "core", ms))
}

func TestBundleLeavesPlacesAndFollowsAReplay(t *testing.T) {
	inRig(t, Settings{MaxMessages: 4}, func(t *testing.T, r *rig) {
		r.refused = []string{"a0", "a2", "a3"}
		r.setAside("a0", "a1", "a2", "a3", "a5", "a6")
		r.settle()
		r.restart()
		r.want("3:held 0:refused 2:refused", "a1")
		var exported []int64
		_, err := ReadLetters(r.o.Dir, func(l Letter, _ *message.Message) error {
			exported = append(exported, l.Offset)
			return nil
		})
		if st := r.Status(); err != nil || st.Messages != 5 || st.Upstreams[0].Held != 3 || !slices.Equal(exported, []int64{3, 5, 6, 0, 2}) {
			t.Errorf("status %+v, exported %v: %v", st, exported, err)
		}
		r.park("b7")
		r.refused = nil
		r.must(r.Replay(Selection{}))
		r.settle()
		r.want("", "a1 a0 a2 b7 a3 a5 a6")
		if st := r.Status(); st.Bytes != 0 || len(r.losses) > 0 {
			t.Errorf("status %+v, losses %v", st, r.losses)
		}
	})
}

func TestDroppedBundleLeavesAGapOfAllItsMessages(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		r.setAside("a0", "a1", "a2")
		r.setAside("a3", "a4")
		r.must(r.Drop(t.Context(), Selection{}))
		if len(r.losses) != 1 || r.losses[0].From != 0 || r.losses[0].To != 5 {
			t.Errorf("losses %+v", r.losses)
		}
	})
}

func TestPowerCutWhileUnpackingLosesAndRepeatsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys, r := faulty(t)
		cuts, images, limits := map[string]world{}, t.TempDir(), Settings{MaxMessages: 4}
		r.Apply(limits)
		r.setAside("a0", "a1", "a2", "a3", "a4")
		r.cursor = 5
		fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind != faultfs.Read {
				r.lock.Lock()
				defer r.lock.Unlock()
				dir := filepath.Join(images, fmt.Sprint(op.N))
				cuts[dir] = world{landed: slices.Clone(r.landed), next: r.next, cursor: r.cursor}
				if err := fsys.Crash(rand.New(rand.NewPCG(1, uint64(op.N))), dir); err != nil {
					t.Error(err)
				}
			}
			return nil
		})
		r.settle()
		if len(cuts) < 40 {
			t.Fatalf("only %d cuts", len(cuts))
		}
		for dir, before := range cuts {
			after := newRig(t, cramped{segment.OS()}, dir, limits)
			after.world = before
			after.settle()
			after.want("", "a0 a1 a2 a3 a4")
		}
	})
}

func TestUpstreamThatRefusesEverythingEvictsNothing(t *testing.T) {
	inRig(t, Settings{MaxMessages: 2}, func(t *testing.T, r *rig) {
		r.o.Expendable = func(string) bool { return true }
		park := func(offset int64) error {
			m, _ := order(fmt.Sprint("a", offset))
			r.cursor = offset
			return r.Park(t.Context(), "core", m, nil, "no")
		}
		r.must(nil, errors.Join(park(0), park(1)))
		if err := park(2); !errors.Is(err, ErrFull) {
			t.Errorf("the third refusal in a row: %v", err)
		}
		r.must(nil, park(3)) // the upstream has taken the message before it
		r.want("1:refused 3:refused", "")
	})
}

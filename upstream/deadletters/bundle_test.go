package deadletters

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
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
		r.want("3:replaying 0:refused 2:refused", "a1")
		var exported []int64
		_, err := ReadLetters(r.o.Dir, func(l Letter, _ *message.Message) error {
			exported = append(exported, l.Offset)
			return nil
		})
		if st := r.Status(); err != nil || st.Messages != 5 || st.Upstreams[0].Replaying != 3 || !slices.Equal(exported, []int64{3, 5, 6, 0, 2}) {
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

func TestDroppedBundleLeavesGapsOfItsMessagesOnly(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		r.setAside("a0", "a1", "a2", "a4")
		r.must(r.Drop(t.Context(), Selection{}))
		if l := r.losses; len(l) != 2 || [4]int64{l[0].From, l[0].To, l[1].From, l[1].To} != [4]int64{0, 3, 4, 5} {
			t.Errorf("losses %+v", r.losses)
		}
	})
}

func TestPowerCutWhileUnpackingLosesAndRepeatsNothing(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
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
			return r.Park(t.Context(), "core", m, nil, &forward.RejectedError{Reason: "no"})
		}
		r.must(nil, errors.Join(park(0), park(1)))
		if err := park(2); !errors.Is(err, ErrFull) {
			t.Errorf("the third refusal in a row: %v", err)
		}
		r.must(nil, park(3)) // the upstream has taken the message before it
		r.want("1:refused 3:refused", "")
	})
}

func numberedOrders(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("a", i))
	}
	return names
}

// wantAllAfterReplay requires that one replay leaves no letter, and that each message has then landed once.
func (r *rig) wantAllAfterReplay(names []string) {
	r.t.Helper()
	r.refused = nil
	r.must(r.Replay(Selection{}))
	r.settle()
	slices.Sort(r.landed)
	r.want("", strings.Join(slices.Sorted(slices.Values(names)), " "))
}

func TestGoodMessageBehindMoreRefusalsThanPlacesIsDelivered(t *testing.T) {
	fixture.Slow(t)
	inRig(t, Settings{MaxMessages: 3 * minFolded}, func(t *testing.T, r *rig) {
		names := numberedOrders(250)
		r.refused, r.cursor = names[:249], 250
		r.setAside(names...)
		r.settle()
		r.restart()
		if u := r.Status().Upstreams[0]; u.Refused != 249 || u.Replaying != 0 || !slices.Equal(r.landed, []string{"core:a249"}) {
			t.Fatalf("status %+v, landed %v", u, r.landed)
		}
		r.wantAllAfterReplay(names)
	})
}

func TestPowerCutWhileFoldingLosesAndRepeatsNothing(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		fsys, r := faulty(t)
		names, images, limits := numberedOrders(minFolded+1), t.TempDir(), Settings{MaxMessages: minFolded}
		r.Apply(limits)
		parkUpTo := func(r *rig, end int64) {
			for ; r.cursor < end; r.cursor++ {
				m, _ := order(names[r.cursor])
				m.BodyCRC = crc32.ChecksumIEEE(m.Body) & math.MaxInt32 // as from the spool
				r.must(nil, r.Park(t.Context(), "core", m, nil, &forward.RejectedError{Reason: "no"}))
			}
		}
		parkUpTo(r, minFolded)
		var cuts []string
		fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind != faultfs.Read && (op.Kind != faultfs.Remove || op.N%16 == 0) {
				cuts = append(cuts, filepath.Join(images, fmt.Sprint(op.N)))
				r.must(nil, fsys.Crash(rand.New(rand.NewPCG(1, uint64(op.N))), cuts[len(cuts)-1]))
			}
			return nil
		})
		parkUpTo(r, minFolded+1)
		r.want("0:refused 64:refused", "")
		for _, dir := range cuts {
			after := newRig(t, cramped{segment.OS()}, dir, limits)
			after.cursor = minFolded
			parkUpTo(after, minFolded+1)
			after.wantAllAfterReplay(names)
		}
	})
}

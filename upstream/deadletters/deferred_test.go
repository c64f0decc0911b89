package deadletters

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
)

func (r *rig) deferUntil(name string, until time.Time) {
	r.t.Helper()
	m, _ := order(name)
	r.must(nil, r.Defer(r.t.Context(), "core", m, until))
}

func TestDeferredMessageIsSentWhenDueAndBlocksNothing(t *testing.T) {
	inRig(t, Settings{NoticeTopic: "refusals"}, func(t *testing.T, r *rig) {
		now := time.Now()
		r.deferUntil("a0", now.Add(150*time.Second))
		r.deferUntil("a1", now.Add(time.Minute+time.Millisecond))
		r.deferUntil("a1", now) // again, as after a crash
		r.wantHold(true, "a0", "a1")
		r.wantHold(false, "a2")
		r.must(r.Replay(Selection{}))
		r.settle()
		r.want("0:delayed 1:delayed", "")
		if got, want := r.Status().Upstreams[0], (UpstreamStatus{Upstream: "core", Delayed: 2}); got != want {
			t.Errorf("status %+v, want %+v", got, want)
		}
		r.restart()
		r.settle()
		r.want("0:delayed", "a1")
		r.settle()
		r.want("", "a1 a0")
		if len(r.notices)+len(r.losses) > 0 {
			t.Errorf("%d notices, losses %v", len(r.notices), r.losses)
		}
	})
}

func TestDeferredMessagesFollowTransferAndDiscard(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		r.deferUntil("a0", time.Now().Add(90*time.Second))
		r.must(nil, r.Transfer("core", "hub"))
		r.deferUntil("a1", time.Now().Add(90*time.Second))
		r.must(nil, r.Discard(t.Context(), "core"))
		r.restart()
		r.settle()
		r.want("0:delayed", "")
		r.settle()
		r.want("", "hub:a0")
		if len(r.losses) != 1 || r.losses[0].From != 1 {
			t.Errorf("losses %+v, want offset 1", r.losses)
		}
	})
}

func TestDeferredMessageIsNotDroppedForRoom(t *testing.T) {
	inRig(t, Settings{MaxMessages: 1}, func(t *testing.T, r *rig) {
		for i, want := range []error{nil, ErrFull} {
			m, _ := order(fmt.Sprint("a", i))
			m.Topic = "telemetry"
			if err := r.Defer(t.Context(), "core", m, time.Now().Add(time.Hour)); !errors.Is(err, want) {
				t.Fatalf("message %d: %v, want %v", i, err, want)
			}
		}
		r.want("0:delayed", "")
	})
}

func TestReplayBeforeTheDueTimeIsDeferredAndFreesTheKey(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		due := time.Now().Add(90 * time.Second)
		r.o.Send = func(ctx context.Context, name string, batch []message.Message, kind Attempt) (int, error) {
			if string(batch[0].Body) == "a0" && time.Now().Before(due) {
				return 0, &forward.RejectedError{Reason: "not due", NotBefore: due}
			}
			return r.send(ctx, name, batch, kind)
		}
		r.park("a0")
		r.wantHold(true, "a1")
		r.must(r.Replay(Selection{}))
		r.settle()
		r.want("0:delayed", "a1")
		r.wantHold(false, "a2")
		r.restart()
		r.settle()
		r.want("", "a1 a0")
	})
}

func TestPowerCutNeitherLosesNorHastensADeferredMessage(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		cuts := map[string]world{}
		fsys, r := faulty(t)
		images := t.TempDir()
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
		soon, later := time.Now().Add(30*time.Second), time.Now().Add(1000*time.Hour)
		work := func(r *rig) {
			for ; r.cursor < 2; r.cursor++ {
				r.deferUntil(fmt.Sprint("a", r.cursor), []time.Time{later, soon}[r.cursor])
			}
			r.settle()
			r.want("0:delayed", "a1")
		}
		if work(r); len(cuts) < 15 {
			t.Fatalf("only %d cuts", len(cuts))
		}
		for dir, before := range cuts {
			after := newRig(t, cramped{segment.OS()}, dir, Settings{})
			after.world = before
			work(after)
		}
	})
}

func TestRelativeDelayOfALetterIgnoresItsDate(t *testing.T) {
	inRig(t, Settings{}, func(_ *testing.T, r *rig) {
		m, _ := order("a0")
		until := time.Now().Add(90 * time.Second)
		m.Properties = duetime.AppendMark(m.Properties, until)
		r.must(nil, r.Defer(r.t.Context(), "core", m, until))
		r.restart()
		r.update(func() {
			for _, e := range r.index.letters {
				e.Due = e.Due.Add(8 * time.Hour) // as after a step back
			}
		})
		r.settle()
		r.want("0:delayed", "")
		r.settle()
		r.want("", "a0")
	})
}

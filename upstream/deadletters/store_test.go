package deadletters

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

func TestLetterKeepsItsBytesOriginAndReason(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		m, _ := order("a7")
		m.Body, m.Flag, m.SysFlag, m.QueueID = []byte("\n\x00\xff\n"), 9, message.Compressed, 3
		m.SetProperty("long", strings.Repeat("\xfe", message.MaxPropertiesLen-6))
		r.must(nil, r.Park(t.Context(), "core", m, nil, &forward.RejectedError{Reason: "too\x1blarge" + strings.Repeat("<", 9000)}))
		r.restart()
		c, err := r.Show(1)
		if err != nil || c.Upstream != "core" || c.Topic != "orders" || c.Queue != 3 || c.Offset != 7 || !strings.HasPrefix(c.Reason, "too large") {
			t.Fatalf("%+v, %v", c.Letter, err)
		}
		want, _ := message.AppendRecord(nil, m, false)
		if _, record, _ := r.folder.read(r.index.find(1)); !bytes.Equal(record, want) || !bytes.Equal(c.Body, m.Body) {
			t.Error("the record has changed")
		}
	})
}

func TestLaneThatReadsAgainAfterACrashMakesNoSecondLetter(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		r.park("a1")
		r.wantHold(true, "a2")
		r.restart()
		r.wantHold(false, "a0") // was sent before the key was blocked
		r.park("a1")
		r.wantHold(true, "a1", "a2")
		r.want("1:refused 2:held", "")

		r.must(r.Replay(Selection{}))
		r.settle()
		r.restart()
		r.wantHold(true, "a1", "a2") // the cursor is still before them
		r.want("", "a1 a2")

		r.cursor = 3
		r.settle()
		if r.restart(); r.Concerns("core", "orders") {
			t.Error("letters are remembered that no lane can bring again")
		}
		r.park("a9")
		r.must(r.List(Selection{IDs: []int64{3}})) // numbers are not used again
	})
}

func TestBlockedKeyGoesOnInOrderAfterReplayOrDrop(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		r.park("a0")
		r.park("b1")
		r.wantHold(true, "a2", "b3", "a4", "a5")
		r.wantHold(false, "c6")
		r.settle()
		if u := r.Status().Upstreams[0]; u.Refused != 2 || u.Held != 4 || u.BlockedKeys != 2 || r.Blocked("core", "orders") != 2 {
			t.Errorf("%+v", u)
		}
		r.refused = []string{"a4"}
		r.must(r.Replay(Selection{Key: "a"}))
		r.settle()
		r.restart()
		r.want("1:refused 3:held 4:refused 5:held", "a0 a2")

		r.must(r.Drop(t.Context(), Selection{Reason: "still"}))
		r.settle()
		r.want("1:refused 3:held", "a0 a2 a5")
		r.wantHold(false, "a7")
		if len(r.losses) != 1 || r.losses[0].From != 4 || r.losses[0].To != 5 || r.losses[0].Bytes == 0 {
			t.Errorf("losses: %+v", r.losses)
		}
	})
}

func TestNewMessagesWaitForTheReplayOfTheirKey(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		r.park("a0")
		r.must(r.Replay(Selection{}))
		m, key := order("a1")
		if held, err := r.Hold(t.Context(), "core", m, key); held || !errors.Is(err, errDraining) {
			t.Fatalf("before the replay: %t, %v", held, err)
		}
		time.AfterFunc(time.Second, r.settle)
		r.wantHold(false, "a1")
		r.want("", "a0")
		time.Sleep(2 * time.Minute)
	})
}

func TestReplayGoesOnceAndOnlyToTheUpstreamThatRefused(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		m, _ := order("a0")
		r.must(nil, r.Park(t.Context(), "other", m, nil, &forward.RejectedError{Reason: "no"}))
		r.wantHold(false, "a0")
		r.offline = true
		r.must(r.Replay(Selection{}))
		if r.settle(); r.Status().Upstreams[0].LastError == "" {
			t.Error("the status does not say why the replay waits")
		}
		r.offline, r.mute = false, true
		r.settle()
		r.restart()
		r.mute = false
		r.settle()
		r.want("", "other:a0")
	})
}

func TestDroppedLetterLeavesNoWaitingReplay(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		r.park("a0")
		r.offline = true
		r.must(r.Replay(Selection{}))
		r.settle()
		r.must(r.Drop(t.Context(), Selection{}))
		if u := r.Status().Upstreams[0]; u.LastError != "" {
			t.Errorf("the status is %+v", u)
		}
	})
}

func TestLetterRefusedInAFlightIsNotTakenForADoubleLater(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		for _, name := range []string{"a0", "a1"} {
			m, _ := order(name)
			r.must(nil, r.Park(t.Context(), "core", m, nil, &forward.RejectedError{Reason: "no"}))
		}
		r.refused = []string{"a0"}
		r.must(r.Replay(Selection{}))
		r.settle()
		r.restart()
		r.refused = nil
		r.must(r.Replay(Selection{}))
		r.settle()
		r.want("", "a1 a0")
	})
}

func TestFullStoreGivesUpOnlyWhatItsStreamWould(t *testing.T) {
	for _, limits := range []Settings{{MaxMessages: 2}, {MaxBytes: 250}} {
		inRig(t, limits, func(t *testing.T, r *rig) {
			r.park("a0")
			m, _ := order("t1")
			m.Topic = "telemetry"
			r.must(nil, r.Park(t.Context(), "core", m, nil, &forward.RejectedError{Reason: "no"}))
			r.wantHold(true, "a2")
			if len(r.losses) != 1 || r.losses[0].Topic != "telemetry" {
				t.Errorf("losses: %+v", r.losses)
			}
			m, key := order("a3")
			if held, err := r.Hold(t.Context(), "core", m, key); held || !errors.Is(err, ErrFull) || !r.Status().Full {
				t.Errorf("beyond the limit: %t, %v", held, err)
			}
			r.want("0:refused 2:held", "")
			r.Apply(Settings{})
			r.wantHold(true, "a3")
		})
	}
}

func TestRefusedNoticeGetsNoNotice(t *testing.T) {
	inRig(t, Settings{NoticeTopic: "refusals"}, func(t *testing.T, r *rig) {
		m, _ := order("a4")
		m.Body = make([]byte, noticeBody+1)
		r.must(nil, r.Park(t.Context(), "core", m, nil, &forward.RejectedError{Reason: "too large"}))
		r.restart()
		r.settle()
		var c Contents
		if len(r.notices) != 1 || json.Unmarshal(r.notices[0].Body, &c) != nil || c.Reason != "too large" || !c.Truncated || len(c.Body) != noticeBody {
			t.Fatalf("%d notices, %+v", len(r.notices), c.Letter)
		}
		r.notices[0].Topic = "refusals"
		r.must(nil, r.Park(t.Context(), "core", &r.notices[0], nil, &forward.RejectedError{Reason: "no"}))
		r.restart()
		r.settle()
		if r.want("4:refused 0:refused", ""); len(r.notices) != 1 {
			t.Errorf("%d notices", len(r.notices))
		}
	})
}

func TestDamagedLettersStopNeitherTheStartNorTheReplay(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		r.park("a0")
		r.wantHold(true, "a1", "a2", "a3")
		r.must(nil, os.Truncate(r.folder.path(2, waiting), 20))
		data, _ := os.ReadFile(r.folder.path(3, waiting))
		data[len(data)-10]++
		r.must(nil, os.WriteFile(r.folder.path(3, waiting), data, 0o600))
		r.must(nil, os.WriteFile(r.ledger.file.Path(), []byte("junk"), 0o600))
		r.restart()
		r.must(r.Replay(Selection{}))
		r.settle()
		r.restart()
		if r.want("", "a0 a3"); r.Status().Damaged != 2 || len(r.losses) != 1 {
			t.Errorf("%+v, losses %+v", r.Status(), r.losses)
		}
	})
}

func TestALetterWithoutItsFileIsNotReplayed(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		r.park("a0")
		r.must(nil, os.Remove(r.folder.path(1, parked)))
		if _, err := r.Replay(Selection{}); !errors.Is(err, errDamaged) {
			t.Errorf("replay: %v", err)
		}
		r.must(r.Drop(t.Context(), Selection{}))
		if len(r.losses) != 1 {
			t.Errorf("losses %+v", r.losses)
		}
	})
}

func TestLettersFollowTheirUpstreamsDisposal(t *testing.T) {
	inRig(t, Settings{}, func(t *testing.T, r *rig) {
		r.park("a0")
		r.park("b1")
		r.wantHold(true, "b2")
		if _, err := r.Drop(t.Context(), Selection{IDs: []int64{1, 9}}); !errors.Is(err, ErrNotFound) {
			t.Errorf("an unknown number: %v", err)
		}
		r.must(nil, r.Transfer("core", "new"))
		r.must(r.Replay(Selection{Upstream: "new", Topic: "ord*", Key: "a"}))
		r.settle()
		r.restart()
		r.must(nil, r.Discard(t.Context(), "new"))
		if r.want("", "new:a0"); !slices.Equal(r.losses, []Loss{{"new", "orders", 0, 1, 3, 198}}) {
			t.Errorf("losses: %+v", r.losses)
		}
	})
}

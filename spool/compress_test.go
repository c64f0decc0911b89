package spool

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func newCompressingEdge(t *testing.T, segments int64) *edge {
	t.Helper()
	e := newEdge(t, segments, true)
	e.o.CompressBacklog = true
	e.restart()
	e.s.dir.HasBallast.Store(true)
	return e
}

// backlog adds so many segments of events that nobody reads.
func (e *edge) backlog(segments int) {
	e.t.Helper()
	for range 4 * segments {
		e.must(e.send("events", 3800))
	}
}

func (e *edge) barsEarlierVersions() bool {
	text, err := os.ReadFile(filepath.Join(e.o.Dir, segment.FormatFile))
	e.must(err)
	return bytes.Contains(text, []byte(segment.FeatureCompressed))
}

// lifeOfCompressedFiles has a plain file and segments compressed, and the results rewritten and removed, in passes that a hook sees.
func (e *edge) lifeOfCompressedFiles(hook func(faultfs.Op) *faultfs.Fault) {
	pass := func() {
		e.ffs.SetHook(hook)
		e.retain()
		e.ffs.SetHook(nil)
		e.retain()
		e.check(e.s, "after a pass")
	}
	e.outage(6)
	e.retain()
	if e.s.Stats().HeldBytes == 0 || e.barsEarlierVersions() {
		e.t.Fatalf("a small backlog has led to %v", e.s.log.Retained().Files())
	}
	e.pass("telemetry", 0)
	for i := range 6 {
		e.backlog(1)
		if i == 5 {
			e.pass("events", 19)
		}
		pass()
	}
	if e.s.Stats().CompressedBytes == 0 || !e.barsEarlierVersions() {
		e.t.Fatalf("a large backlog has led to %v", e.s.log.Retained().Files())
	}
	e.pass("events", 0)
	pass()
	e.endKeepTime()
	pass()
	e.restart()
	e.endKeepTime()
	e.retain() // the start finds a file whose removal has failed
	if e.s.Stats().HeldBytes > 0 || e.barsEarlierVersions() {
		e.t.Fatal("earlier versions cannot open the drained store")
	}
}

func TestPowerCutWhileCompressingSample(t *testing.T) {
	fixture.Slow(t)
	powerCutWhileCompressing(t, 11)
}

// powerCutWhileCompressing cuts the power before every stride-th call.
func powerCutWhileCompressing(t *testing.T, stride int) {
	e := newCompressingEdge(t, 5)
	e.lifeOfCompressedFiles(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind != faultfs.Read && op.Kind != faultfs.Map && op.N%stride == 0 {
			e.checkCut(uint64(op.N), fmt.Sprintf("power cut before %s %s", op.Kind, op.Name))
		}
		return nil
	})
}

func TestAnyCallOfCompressingFailsSample(t *testing.T) {
	fixture.Slow(t)
	anyCallOfCompressingFails(t, 23)
}

// anyCallOfCompressingFails lets every stride-th call find a full or failing disk, each in a run of its own.
func anyCallOfCompressingFails(t *testing.T, stride int) {
	for run, failed := 0, true; failed; run += stride {
		e, n, at := newCompressingEdge(t, 5), 0, run/2
		e.lifeOfCompressedFiles(func(op faultfs.Op) *faultfs.Fault {
			name := strings.TrimPrefix(op.Name, e.o.Dir)
			if !strings.HasPrefix(name, "/held") && !strings.HasPrefix(name, "/format") && op.Kind != faultfs.Rename {
				return nil
			}
			n++
			if n-1 != at {
				return nil
			}
			return &faultfs.Fault{Err: []error{syscall.EIO, syscall.ENOSPC}[run%2], Written: op.Len / 2}
		})
		e.must(e.s.Close())
		failed = n > at
	}
}

// modelOfCompressedMessages does random operations on a store whose backlog is mostly larger than its limit.
func modelOfCompressedMessages(t *testing.T, seeds uint64, steps int) {
	for seed := range seeds {
		e, rng := newCompressingEdge(t, 8), newRand(seed)
		for step := range steps {
			for step%100 == 0 && e.heldBytes() < 2*e.o.MaxBytes {
				e.backlog(1)
				e.retain()
			}
			e.randomStep(rng, fmt.Sprint("seed ", seed, " step ", step))
		}
		e.must(e.s.stop())
		if findings, _ := inspect(t, e.o.Dir); len(findings) > 0 {
			t.Errorf("seed %d: %q", seed, findings)
		}
	}
}

func TestModelOfCompressedMessagesSample(t *testing.T) {
	fixture.Slow(t)
	modelOfCompressedMessages(t, 1, 150)
}

func TestCompressedMessagesOutliveLostMetadata(t *testing.T) {
	e := newCompressingEdge(t, 5)
	e.backlog(12)
	e.o.CompressBacklog = false
	e.restart("*queue*", "checkpoint", "cursors.*", "format.*")
	e.retain()
	e.check(e.s, "after the rebuild")
	if !e.barsEarlierVersions() {
		t.Error("the new format file does not name the compression")
	}
}

func TestNoReplicaCompressesUntilAllCan(t *testing.T) {
	e, peer := newCompressingEdge(t, 5), deletion.Limits{MaxAge: time.Hour, MaxBytes: 5 * 16 << 10, Compresses: true}
	e.o.PeerLimits = func() ([]deletion.Limits, bool) { return []deletion.Limits{peer}, false }
	e.restart()
	e.backlog(5)
	if err := e.send("events", 3800); !errors.Is(err, ErrFull) || e.barsEarlierVersions() {
		t.Fatalf("beside an earlier release, a send to the full store returns %v", err)
	}
	peer.Columnar = true
	e.retain()
	e.backlog(5)
}

// seededFollower returns a follower that has the edge's retained records.
func (e *edge) seededFollower() *Spool {
	var seed bytes.Buffer
	_, err := e.s.WriteSeed(e.t.Context(), &seed)
	e.must(err)
	o := e.o
	o.Dir, o.FS = e.t.TempDir(), nil
	follower, err := OpenSeeded(o, &seed)
	e.must(err)
	e.t.Cleanup(func() { _ = follower.Close() })
	return follower
}

func TestDamagedBlockIsLostUnlessAPeerHasIt(t *testing.T) {
	fixture.Slow(t)
	for name, lost := range map[string]int{"no peer": 4, "silent peer": 4, "peer": 0} {
		fixture.Bubble(t, func(t *testing.T) {
			e := newCompressingEdge(t, 5)
			e.backlog(12)
			follower := e.seededFollower()
			if got, want := follower.Stats().HeldBytes, e.s.Stats().HeldBytes; got != want {
				t.Errorf("the seed takes %d bytes, the original %d", got, want)
			}
			e.must(e.s.stop())
			overwrite(t, globSorted(t, e.o.Dir, "held", "*")[1], 156, []byte("damage"))
			if findings, _ := inspect(t, e.o.Dir); len(findings) == 0 {
				t.Error("verify finds nothing")
			}
			switch name {
			case "peer":
				e.o.Peers = peersOf(follower)
			case "silent peer":
				e.o.Peers = func(context.Context) iter.Seq[Fetch] {
					return slices.Values([]Fetch{func(int64, int64) (int64, []byte, error) { return 0, nil, syscall.ETIMEDOUT }})
				}
			}
			e.s = mustOpen(t, e.o)
			start(t, e.s)
			synctest.Wait()
			if got, _ := readAll(t, e.s, e.s.Queue("events", 0)); len(got) != 48-lost || len(e.s.Losses()) != lost {
				t.Errorf("%s: read %d of 48 with losses %v", name, len(got), e.s.Losses())
			}
		})
	}
}

func TestKeysOfCompressedMessagesAreFound(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const n = 1000
		o := testOptions(t, t.TempDir())
		o.SegmentBytes, o.MaxBytes, o.Index = 16<<10, 112<<10, index.Geometry{Slots: 64, Entries: 300}
		o.KeepUnread, o.CompressBacklog = true, true
		for _, stage := range []string{"filled", "restarted", "rebuilt"} {
			if stage == "rebuilt" {
				must(t, os.RemoveAll(filepath.Join(o.Dir, "keyindex")))
			}
			s := mustOpen(t, o)
			_, err := s.Cursor("lane", s.Queue("keyed", 0), 0)
			must(t, err)
			stop := start(t, s)
			for i := 0; i < n && stage == "filled"; i += 50 {
				putKeyed(t, s, i, i+50)
				time.Sleep(time.Second)
			}
			time.Sleep(time.Minute)
			if got, st := found(t, s, "all", AnyKey), s.Stats(); !slices.Equal(got, numbers(0, n)) || st.CompressedBytes == 0 || st.IndexEntries > 2*n {
				t.Errorf("%s: found %d of %d with %d entries and %d compressed bytes", stage, len(got), n, st.IndexEntries, st.CompressedBytes)
			}
			stop()
		}
	})
}

func TestWalkReportsMissingFiles(t *testing.T) {
	for _, dir := range []string{"held", "commitlog"} {
		e := newCompressingEdge(t, 5)
		e.backlog(8)
		e.must(e.s.stop())
		e.must(os.Remove(globSorted(t, e.o.Dir, dir, "*")[0]))
		store, err := offline.Open(e.o.Dir)
		e.must(err)
		damaged := 0
		_, err = store.Walk(t.Context(), offline.Walk{Record: func(*message.View) bool { return true }, Damage: func(offline.Damage) { damaged++ }})
		store.Close()
		e.must(err)
		if damaged != 1 {
			t.Errorf("without the first file of %s, an export would report %d damaged ranges", dir, damaged)
		}
	}
}

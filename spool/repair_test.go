package spool

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// peersOf returns the Options.Peers that fetch from some spools.
func peersOf(peers ...*Spool) func(context.Context) iter.Seq[Fetch] {
	var sources []Fetch
	for _, peer := range peers {
		sources = append(sources, func(from, to int64) (int64, []byte, error) { return peer.ReadIntact(from, to, peer.End()) })
	}
	return func(context.Context) iter.Seq[Fetch] { return slices.Values(sources) }
}

// repairFixture returns a spool with n messages in small segments, their log offsets, and the options of a new follower.
func repairFixture(t *testing.T, n int) (source *Spool, offsets []int64, o Options) {
	t.Helper()
	o = testOptions(t, t.TempDir())
	o.SegmentBytes = 16 << 10
	source = openRole(t, o, Standalone)
	offsets = appendKeyed(t, source, 0, n)
	o.Dir, o.Peers = t.TempDir(), peersOf(source)
	return source, offsets, o
}

// withDamage calls f while the record at a log offset of the first segment is damaged.
func withDamage(t *testing.T, s *Spool, offset int64, f func()) {
	t.Helper()
	file := globSorted(t, s.o.Dir, "commitlog", "*")[0]
	data, err := os.ReadFile(file)
	must(t, err)
	overwrite(t, file, int(offset), []byte("damage"))
	f()
	overwrite(t, file, int(offset), data[offset:offset+6])
}

func wantRepaired(t *testing.T, s *Spool, n int) {
	t.Helper()
	must(t, s.repair(t.Context()))
	commitAll(t, s)
	if got := bodies(t, s, s.Queue("keyed", 0)); !slices.Equal(got, numbers(0, n)) || s.Lacks() != "" {
		t.Fatalf("read %d of %d messages; lacks %q, losses %v", len(got), n, s.Lacks(), s.Losses())
	}
}

func TestRepairSurvivesAPowerCutAtEachStep(t *testing.T) {
	const n = 250
	source, _, o := repairFixture(t, n)
	follower := openRole(t, o, Follower)
	ship(t, source, follower, 1<<20)
	commitAll(t, follower)
	must(t, follower.stop())
	must(t, os.Remove(globSorted(t, o.Dir, "commitlog", "*")[0]))

	disk, err := faultfs.New(o.Dir)
	must(t, err)
	var images []string
	rng := rand.New(rand.NewPCG(1, 2))
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir {
			images = append(images, filepath.Join(t.TempDir(), "image"))
			must(t, disk.Crash(rng, images[len(images)-1]))
		}
		return nil
	})
	faulty := o
	faulty.FS = disk
	follower = openRole(t, faulty, Follower)
	must(t, follower.repair(t.Context()))
	disk.SetHook(nil)
	for _, o.Dir = range images {
		s := openRole(t, o, Follower)
		if wantRepaired(t, s, n); len(s.Problems()) > 0 {
			t.Errorf("problems %v", s.Problems())
		}
		must(t, s.Close())
	}
}

func TestSubstituteNeverPassesForTheOriginal(t *testing.T) {
	const n = 250
	source, offsets, o := repairFixture(t, n)
	disk, err := faultfs.New(o.Dir)
	must(t, err)
	faulty := o
	faulty.FS = disk
	follower := openRole(t, faulty, Follower)
	data, from, err := source.ReadRaw(nil, 0, int(offsets[3]))
	must(t, err)

	var images []string
	rng := rand.New(rand.NewPCG(1, 2))
	observe := func() {
		images = append(images, filepath.Join(t.TempDir(), "image"))
		must(t, disk.Crash(rng, images[len(images)-1]))
		if _, served, err := follower.ReadIntact(from, o.SegmentBytes, o.SegmentBytes); err != nil || len(served) > 0 {
			t.Errorf("a peer gets %q for the lost records: %v", served, err)
		}
	}
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir {
			observe()
		}
		return nil
	})
	_, err = follower.AppendToDamage(0, message.BlankRecord(data, int32(o.SegmentBytes-from)))
	must(t, err)
	commitAll(t, follower)
	disk.SetHook(nil)
	observe()
	for _, o.Dir = range images {
		s := openRole(t, o, Follower)
		ship(t, source, s, 1<<20)
		wantRepaired(t, s, n)
		must(t, s.Close())
	}
}

func TestRepairWaitsUntilTheSubstituteIsAppended(t *testing.T) {
	const n = 250
	source, _, o := repairFixture(t, n)
	follower := openRole(t, o, Follower)
	follower.dir.RecordDamage(storedir.Repair{To: o.SegmentBytes})
	must(t, follower.repair(t.Context()))
	_, err := follower.AppendToDamage(0, message.BlankRecord(nil, int32(o.SegmentBytes)))
	must(t, err)
	ship(t, source, follower, 1<<20)
	wantRepaired(t, follower, n)
}

func TestPartialRepairOfASubstituteLeavesTheLogUsable(t *testing.T) {
	source, offsets, o := repairFixture(t, 250)
	follower := openRole(t, o, Follower)
	_, err := follower.AppendToDamage(0, message.BlankRecord(nil, int32(o.SegmentBytes)))
	must(t, err)
	withDamage(t, source, offsets[0], func() { must(t, follower.repair(t.Context())) })
	if !follower.log.CheckFiles() {
		t.Fatal(follower.log.Failure())
	}
	ship(t, source, follower, 1<<20)
	commitAll(t, follower)
	if got := bodies(t, follower, follower.Queue("keyed", 0)); !slices.Equal(got, numbers(1, 250)) {
		t.Errorf("read %d messages, want all but the first", len(got))
	}
}

// A sender asks after it has read the blank record, and a repair may end in between.
func TestRepairedRecordsDoNotEndASegment(t *testing.T) {
	source, offsets, o := repairFixture(t, 250)
	follower := openRole(t, o, Follower)
	_, err := follower.AppendToDamage(0, message.BlankRecord(nil, int32(o.SegmentBytes)))
	must(t, err)
	before := follower.EndsSegment(0)
	must(t, follower.repair(t.Context()))
	if before || follower.EndsSegment(0) || follower.Lacks() != "" {
		t.Errorf("the substitute ends the segment: %t before the repair, %t after it", before, follower.EndsSegment(0))
	}
	data, _, err := source.ReadRaw(nil, offsets[0], int(o.SegmentBytes))
	if must(t, err); !follower.EndsSegment(int64(len(data) - 8)) {
		t.Error("the original blank record does not end the segment")
	}
}

// A hole that was dispatched leaves a queue with a later start, a gap or an earlier end.
func TestRepairRestoresQueueEntries(t *testing.T) {
	const n = 5
	for _, lost := range []int{0, 2, n - 1} {
		source, offsets, o := repairFixture(t, n)
		follower := openRole(t, o, Follower)
		withDamage(t, source, offsets[lost], func() { ship(t, source, follower, 1<<20) })
		if commitAll(t, follower); follower.Dispatched() != offsets[lost] {
			t.Fatalf("dispatched up to %d, want %d", follower.Dispatched(), offsets[lost])
		}
		expirePatience(follower)
		if drain(t, follower); !follower.LacksQueueOffsets() {
			t.Error("the skipped record's queue offset counts as known")
		}
		if must(t, follower.repair(t.Context())); lost > 0 {
			wantRepaired(t, follower, n)
		}
		must(t, follower.Close())
		wantRepaired(t, openRole(t, o, Follower), n)
	}
}

func TestDispatcherWaitsForARecordWithADamagedQueueOffset(t *testing.T) {
	const queueOffsetField = 20
	source, offsets, o := repairFixture(t, 3)
	follower := openRole(t, o, Follower)
	ship(t, source, follower, 1<<20)
	must(t, follower.stop())
	follower = openRole(t, o, Follower)
	overwrite(t, globSorted(t, o.Dir, "commitlog", "*")[0], int(offsets[1])+queueOffsetField, []byte{0x40})
	if commitAll(t, follower); follower.Dispatched() != offsets[1] {
		t.Fatalf("dispatched up to %d, want %d", follower.Dispatched(), offsets[1])
	}
	wantRepaired(t, follower, 3)
}

func TestLeaderDoesNotReuseTheOffsetOfARepairedRecord(t *testing.T) {
	source, offsets, o := repairFixture(t, 3)
	follower := openRole(t, o, Follower)
	withDamage(t, source, offsets[2], func() { ship(t, source, follower, 1<<20) })
	must(t, follower.stop())
	leader := openRole(t, o, Leader)
	wantRepaired(t, leader, 3)
	appendKeyed(t, leader, 3, 4)
	wantRepaired(t, leader, 4)
}

func TestRepairTakesWhatAPeerWithOtherDamageHas(t *testing.T) {
	const n = 250
	source, offsets, o := repairFixture(t, n)
	follower := openRole(t, o, Follower)
	ship(t, source, follower, 1<<20)
	commitAll(t, follower)
	must(t, follower.stop())
	must(t, os.Remove(globSorted(t, o.Dir, "commitlog", "*")[0]))
	follower = openRole(t, o, Follower)
	withDamage(t, source, offsets[0], func() { must(t, follower.repair(t.Context())) })
	if losses := follower.Losses(); len(losses) != 1 || losses[0].From != 0 || losses[0].To != offsets[1] || follower.Lacks() != "" {
		t.Errorf("losses %v, lacks %q", losses, follower.Lacks())
	}
	o.Dir = t.TempDir()
	next := openRole(t, o, Follower)
	ship(t, follower, next, 1<<20)
	wantRepaired(t, next, n)
}

func TestDamageIsLostOnceTheStoreHasNoPeers(t *testing.T) {
	source, offsets, o := repairFixture(t, 3)
	follower := openRole(t, o, Follower)
	withDamage(t, source, offsets[1], func() { ship(t, source, follower, 1<<20) })
	must(t, follower.stop())
	o.Peers = nil
	if losses := openRole(t, o, Standalone).Losses(); !slices.ContainsFunc(losses, func(l Loss) bool { return l.Topic == "" && l.From == offsets[1] }) {
		t.Errorf("losses %v", losses)
	}
}

func TestRepairRejectsWrongData(t *testing.T) {
	source, offsets, o := repairFixture(t, 4)
	follower := openRole(t, o, Follower)
	ship(t, source, follower, 1<<20)
	_, good, err := source.ReadIntact(offsets[1], offsets[3], source.End())
	must(t, err)
	one := storedir.Repair{From: offsets[1], To: offsets[2]}
	record := good[:one.To-one.From]
	for name, wrong := range map[string]struct {
		start int64
		data  []byte
	}{
		"elsewhere": {offsets[0], record}, "negative": {-1, record}, "too long": {one.From, good}, "cut": {one.From, record[:len(record)-1]},
		"damaged": {one.From, bytes.Replace(record, []byte("keyed"), []byte("keyes"), 1)},
		"blank":   {one.From, message.BlankRecord(nil, int32(o.SegmentBytes-one.From))},
	} {
		if _, err := follower.log.Repairs.Overwrite(one, wrong.start, wrong.data); !errors.Is(err, ErrBadRaw) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

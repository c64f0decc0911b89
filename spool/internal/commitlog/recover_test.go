package commitlog_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/logtest"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// Recovery replays every flushed record after any power cut, and never a record after a lost one.
func TestRecoveryKeepsAPrefixWithAllFlushedRecords(t *testing.T) {
	root := t.TempDir()
	disk, err := faultfs.New(root)
	must(t, err)
	s := open(t, disk, root, commitlog.Options{})
	fill(t, s, 20)
	var unflushed commitlog.Batch
	for i := 20; i < 50; i++ {
		_, err := unflushed.Add(s.queue("T", 1), &message.Message{Body: fmt.Appendf(nil, "%0900d", i)})
		must(t, err)
	}
	must(t, s.Log.Append(&unflushed))
	for seed := range uint64(20) {
		cut := filepath.Join(t.TempDir(), "cut")
		must(t, disk.Crash(rand.New(rand.NewPCG(seed, 0)), cut))
		after := open(t, testfs.New(), cut, commitlog.Options{})
		if len(after.replayed) < 20 || after.Log.Flushed() != after.recovered.End {
			t.Fatalf("seed %d: %d records replayed, flushed to %d of %d", seed, len(after.replayed), after.Log.Flushed(), after.recovered.End)
		}
		for i, body := range after.replayed {
			if body != fmt.Sprintf("%0900d", i) {
				t.Fatalf("seed %d: record %d is another one", seed, i)
			}
		}
	}
}

func TestRecoveryReplacesFlushedDamageByAHole(t *testing.T) {
	root := t.TempDir()
	s := open(t, testfs.New(), root, commitlog.Options{})
	offsets := fill(t, s, 10)
	_, err := s.Log.Segments().Last().WriteAt([]byte("damage"), offsets[4]+100)
	must(t, err)
	s.Close()
	s = open(t, testfs.New(), root, commitlog.Options{})
	losses := s.Dir.Losses()
	if len(s.replayed) != 9 || len(losses) != 1 || losses[0].From != offsets[4] || losses[0].To != offsets[5] || losses[0].File == "" {
		t.Errorf("%d records replayed, losses %+v", len(s.replayed), losses)
	}
}

func TestReplicatedRecoveryReplaysOnlyWhatTheCheckpointCovers(t *testing.T) {
	root := t.TempDir()
	s := open(t, testfs.New(), root, commitlog.Options{})
	offsets := fill(t, s, 30)
	slot := checkpoint.Slot{Sequence: 1, SegmentBytes: logtest.SegmentBytes, Dispatched: offsets[18]}
	must(t, s.Checkpoint.Save(slot, s.Log.Flushed(), checkpoint.IndexState{}))
	s.Close()
	s = open(t, testfs.New(), root, commitlog.Options{Role: commitlog.Leader})
	if len(s.replayed) != 0 || len(s.reserved) != 12 || s.Log.Committed() != offsets[18] {
		t.Errorf("%d records replayed, %d reserved, committed %d", len(s.replayed), len(s.reserved), s.Log.Committed())
	}
}

// A new store has no checkpoint that requires record CRCs. If a power cut tears the CRC off a segment's
// first record, that must not make the segment look like one of RocketMQ's, which has none.
func TestTornFirstRecordIsNotTakenForOneWithoutCRC(t *testing.T) {
	fixture.Slow(t)
	for torn := 1; torn <= 50; torn++ {
		root := t.TempDir()
		s := open(t, testfs.New(), root, commitlog.Options{AsyncFlush: true})
		var b commitlog.Batch
		_, err := b.Add(s.queue("T", 0), &message.Message{Body: []byte("body"), Properties: []byte("KEYS\x01a key that a tear can shorten\x02")})
		must(t, errors.Join(err, s.Log.Append(&b)))
		_, err = s.Log.Segments().Last().WriteAt(make([]byte, torn), b.End()-int64(torn))
		must(t, err)
		s.Close()
		if s = open(t, testfs.New(), root, commitlog.Options{AsyncFlush: true}); s.Log.End() != 0 || len(s.replayed) > 0 {
			t.Errorf("with its last %d bytes torn off, the record was kept", torn)
		}
	}
}

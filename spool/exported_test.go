package spool

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// walkLikeExport returns the offsets of the records that an export finds in the segments, and of the damage that it reports.
func walkLikeExport(dir string) (records, damage []int64, err error) {
	stopped, err := offline.Open(dir)
	if errors.Is(err, offline.ErrNotAStore) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	defer stopped.Close()
	_, err = stopped.Walk(context.Background(), offline.Walk{
		From:   stopped.Begin(),
		Damage: func(d offline.Damage) { damage = append(damage, d.From) },
		Record: func(v *message.View) bool {
			records = append(records, v.PhysicalOffset())
			return true
		},
	})
	return records, damage, err
}

// openLikeExport is Open, and checks that an export finds the same records as the start.
func openLikeExport(t testing.TB, o Options) (*Spool, error) {
	t.Helper()
	exported, damage, walkErr := walkLikeExport(o.Dir)
	saved, _ := os.ReadFile(filepath.Join(o.Dir, checkpoint.FileName)) // it may be missing
	s, err := Open(o)
	if err != nil {
		return nil, err
	}
	// An export goes further if the start completes a truncation, or if only queue files say how far the log reached.
	if st := checkpoint.Decode(saved); st.Truncation != nil || st.Slot == nil && st.Flushed == 0 && len(damage) > 0 {
		exported = slices.DeleteFunc(exported, func(at int64) bool { return at >= s.End() })
	}
	var recovered []int64
	visit := commitlog.Visitor{Verify: true, Record: func(v *message.View) bool {
		// A start walks only the log's tail. Before it, readers accept a record whose CRC property is damaged.
		lostCRC := !v.HasCRC() && v.PhysicalOffset() >= s.log.CRCFrom() && slices.Contains(damage, v.PhysicalOffset())
		if !record.IsHole(v) && !lostCRC {
			recovered = append(recovered, v.PhysicalOffset())
		}
		return true
	}}
	for at := s.log.Base(); at < s.End(); {
		at, err = s.log.Reader.Scan(at, s.End(), visit)
		fixture.Must(t, err)
	}
	if !slices.Equal(exported, recovered) || walkErr != nil {
		t.Errorf("an export has the records at %v (error: %v), a start those at %v", exported, walkErr, recovered)
	}
	return s, nil
}

func mustOpenLikeExport(t testing.TB, o Options) *Spool {
	t.Helper()
	s, err := openLikeExport(t, o)
	fixture.Must(t, err)
	return s
}

func TestExportAndStartLeaveOutTheSameStrayFile(t *testing.T) {
	fixture.Slow(t)
	for name, base := range map[string]int64{"misaligned": 68 << 10, "distant": 3000 * 64 << 10} {
		for _, lost := range []string{"nothing", checkpoint.FileName} {
			t.Run(name+", "+lost+" lost", func(t *testing.T) {
				o := testOptions(t, t.TempDir())
				want := fillStore(t, o, 250, true)
				write(t, filepath.Join(o.Dir, "commitlog", segment.FileName(base)), "stray")
				fixture.Must(t, os.RemoveAll(filepath.Join(o.Dir, lost)))
				records, damage, err := walkLikeExport(o.Dir)
				if len(records) != 250 || !slices.Equal(damage, []int64{base}) || err != nil {
					t.Errorf("an export has %d records and damage at %v (error: %v), want 250 and the stray file", len(records), damage, err)
				}
				demand(t, o, want)
			})
		}
	}
}

func TestChangedSegmentSizeMakesNoFileAStray(t *testing.T) {
	o := testOptions(t, t.TempDir())
	want := fillStore(t, o, 250, true) // three files
	fixture.Must(t, os.Remove(filepath.Join(o.Dir, checkpoint.FileName)))
	o.SegmentBytes *= 2
	demand(t, o, want)
}

package spool

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/spool/record"
)

// openLikeExport is Open, and checks that the walk of an export finds exactly the records that the start recovers.
// An export may have more only if the start completes a truncation.
func openLikeExport(t testing.TB, o Options) (*Spool, error) {
	t.Helper()
	var exported, recovered []int64
	collect := func(offsets *[]int64) func(*message.View) bool {
		return func(v *message.View) bool {
			if !record.IsHole(v) {
				*offsets = append(*offsets, v.PhysicalOffset())
			}
			return true
		}
	}
	stopped, walkErr := offline.Open(o.Dir)
	if walkErr == nil {
		_, walkErr = stopped.Walk(t.Context(), offline.Walk{From: stopped.Begin(), Record: collect(&exported)})
		stopped.Close()
	}
	saved, _ := os.ReadFile(filepath.Join(o.Dir, checkpoint.FileName)) // it may be missing
	if cut := checkpoint.Decode(saved).Truncation; cut != nil {
		exported = slices.DeleteFunc(exported, func(at int64) bool { return at >= cut.Offset })
	}
	s, err := Open(o)
	if err != nil {
		return nil, err
	}
	for at := s.log.Base(); at < s.End(); {
		at, err = s.log.Reader.Scan(at, s.End(), commitlog.Visitor{Verify: true, Record: collect(&recovered)})
		fixture.Must(t, err)
	}
	if !slices.Equal(exported, recovered) || walkErr != nil && !errors.Is(walkErr, offline.ErrNotAStore) {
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

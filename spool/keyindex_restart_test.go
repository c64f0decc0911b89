package spool

import (
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// An append can delete a segment just before the stop, so the last checkpoint counts index files that are obsolete.
func TestIndexIsKeptWhenItsOldestFilesAreObsoleteAtTheStart(t *testing.T) {
	fixture.Slow(t)
	const n = 2000
	o := testOptions(t, t.TempDir())
	s := mustOpen(t, o)
	putKeyed(t, s, 0, n)
	must(t, s.awaitAllIndexed())
	must(t, s.checkpoints.save())
	entries := s.Stats().IndexEntries
	for len(s.log.Segments().Segments()) > 2 {
		must(t, s.log.RetireFirst())
	}
	must(t, s.stop())

	s = mustOpen(t, o)
	defer start(t, s)()
	wantKeys(t, s, int(s.Queue("keyed", 0).Min()), n)
	if stats := s.Stats(); stats.Quarantined > 0 || stats.IndexEntries >= entries {
		t.Errorf("%d files in quarantine, %d of %d entries left", stats.Quarantined, stats.IndexEntries, entries)
	}
}

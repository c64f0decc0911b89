package segment_test

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/spool/segment"
)

func TestUsageFollowsTheQuota(t *testing.T) {
	const quota = size / 4
	dir := t.TempDir()
	q := load(t, dir, 0)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	want := func(when string, allocated, bytes int64) {
		t.Helper()
		if got := q.Usage(); got != (segment.Usage{Allocated: allocated, Bytes: bytes}) {
			t.Fatalf("%s: %+v, want %d allocated and %d counted", when, got, allocated, bytes)
		}
	}
	want("empty", 0, size)
	must(q.Last().WriteAt(make([]byte, size*3/4), 0))
	must(q.Advance())
	want("after a full segment", size*3/4, 2*size)

	q.SetQuota(quota)
	must(q.Last().FillStep(size))
	want("filled ahead", size*3/4+quota, size+quota)
	must(q.Advance())
	q.SetQuota(size)
	want("after a short segment", size*3/4+quota, 2*size+quota)
	must(nil, q.Close())
	q = load(t, dir, 0)
	defer func() { must(nil, q.Close()) }()
	want("reopened", size*3/4+quota, 2*size+quota)

	must(nil, q.RetireFirst())
	must(q.Prepare(true))
	want("with a reused file", size*3/4+quota, 2*size+quota)
	must(nil, errors.Join(q.DropNext(), q.Reap()))
	want("without it", quota, size+quota)

	q.SetQuota(quota)
	must(nil, q.RetireFirst())
	must(q.Prepare(false))
	must(nil, q.Reap())
	want("with a quota nothing is reused", 0, 2*quota)
	if spare, _ := filepath.Glob(filepath.Join(dir, "spare", "*")); len(spare) > 0 {
		t.Errorf("retired files are left: %v", spare)
	}
}

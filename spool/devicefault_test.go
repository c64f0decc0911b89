package spool

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/segment"
)

// A reader waits where the device does not answer, goes on when it does, and
// passes the place when it has not for long. Mapped memory behind the end of a
// file faults as that of a device does.
func TestReaderWaitsForADeviceThatDoesNotAnswer(t *testing.T) {
	o := testOptions(t, t.TempDir())
	later := time.Duration(0)
	o.Now = func() time.Time { return time.Now().Add(later) }
	s := mustOpen(t, o)
	defer s.Close()
	q := s.Queue("A", 0)
	for range 40 { // more than one segment
		put(t, s, q, strings.Repeat("a", 3000))
	}
	if err := s.queues.DispatchAll(); err != nil {
		t.Fatal(err)
	}
	file := globSorted(t, o.Dir, "commitlog", "*")[0]
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	gone := func() {
		t.Helper()
		if err := os.Truncate(file, 16<<10); err != nil {
			t.Fatal(err)
		}
	}
	back := func() { overwrite(t, file, 0, whole) }
	var records Records
	read := func(from int64) ReadResult {
		t.Helper()
		defer records.Release()
		return s.Read(q, from, Limit{Messages: 32}, nil, &records)
	}
	gone()
	first := read(0)
	if first.Status != Found || first.Err == nil || !errors.Is(first.Err, segment.ErrFault) {
		t.Fatalf("%v, %v: want what can be read, and a fault", first.Status, first.Err)
	}
	at := first.Next
	if r := read(at); r.Next != at || !errors.Is(r.Err, segment.ErrFault) {
		t.Errorf("the reader went on from %d to %d: %v", at, r.Next, r.Err)
	}
	if r := s.Losses(); len(r) != 0 {
		t.Errorf("lost %+v", r)
	}
	back()
	if r := read(at); r.Status != Found || r.Next <= at {
		t.Errorf("%v, next %d behind %d", r.Status, r.Next, at)
	}
	gone()
	later = 2 * commitlog.FaultTimeout
	if r := read(at); r.Next <= at {
		t.Errorf("the reader still waits: %+v", r)
	}
	back()
	lost := s.Losses()
	for i, l := range lost {
		if l.Topic != "A" || l.From != at+int64(i) || l.To != l.From+1 {
			t.Errorf("lost %+v, want %d of A", l, at+int64(i))
		}
	}
	if len(lost) == 0 {
		t.Error("the loss is not listed")
	}
}

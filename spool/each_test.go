package spool

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
)

// TestEachRecord goes over a log of several segments, with records in no queue, from its
// beginning, from a record on and from places where none begins.
func TestEachRecord(t *testing.T) {
	s := mustOpen(t, testOptions(t, t.TempDir()))
	start(t, s)
	q := s.Queue("t", 0)
	var want []string
	var at []int64
	for i := range 300 {
		m := msg(fmt.Sprintf("%0500d", i))
		if i%3 == 0 {
			m.SysFlag = message.TransactionPrepared
		}
		var b Batch
		if _, err := b.Add(q, m); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(s.Append(&b), s.WaitDurable(t.Context(), b.End())); err != nil {
			t.Fatal(err)
		}
		want, at = append(want, string(m.Body)), append(at, b.Result(0).PhysicalOffset)
	}
	if len(s.log.Segments().Segments()) < 3 {
		t.Fatal("the log has too few segments for this test")
	}
	collect := func(from int64, most int) (got []string, err error) {
		err = s.EachRecord(from, func(v *message.View) bool {
			got = append(got, string(v.Body()))
			return len(got) < most
		})
		return got, err
	}
	for _, c := range []struct {
		from    int64
		skipped int
	}{{-5, 0}, {0, 0}, {at[1], 1}, {at[200], 200}, {s.Durable(), 300}} {
		if got, err := collect(c.from, 1000); err != nil || !slices.Equal(got, want[c.skipped:]) {
			t.Errorf("from %d: %d records, %v; want %d", c.from, len(got), err, len(want)-c.skipped)
		}
	}
	if got, err := collect(at[7], 2); err != nil || !slices.Equal(got, want[7:9]) {
		t.Errorf("two records: %d, %v", len(got), err)
	}
	for _, from := range []int64{at[1] + 1, s.Durable() + 1, s.Durable() + 1<<40} {
		if got, err := collect(from, 1000); !errors.Is(err, ErrNoBoundary) || len(got) > 0 {
			t.Errorf("from %d, where nothing begins: %d records, %v", from, len(got), err)
		}
	}
}

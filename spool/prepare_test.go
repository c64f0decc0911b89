package spool

import (
	"errors"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
)

func TestPreparerRefusesNothingThatFits(t *testing.T) {
	e := newEdge(t, 4, true)
	for range 16 {
		e.must(e.send("events", 3900))
		e.must(e.s.log.Preparer.PrepareNext())
		_ = e.s.retention.EnsureNext(commitlog.NoReserve) // as a preparer that an append has overtaken
	}
	if err := e.send("events", 3900); !errors.Is(err, ErrFull) || e.s.Writable() == nil {
		t.Errorf("a message that does not fit: %v", err)
	}
}

func TestReserveSegmentIsForAllOnceWithinTheLimit(t *testing.T) {
	e := newEdge(t, 16, true)
	for range 64 {
		e.must(e.send("events", 3900))
	}
	var b Batch
	b.UseReserve()
	_, err := b.Add(e.s.Queue("other", 0), msg(strings.Repeat("x", 3900)))
	e.must(errors.Join(err, e.s.Append(&b)))
	if e.retain(); !errors.Is(e.send("events", 10), ErrFull) {
		t.Fatal("an ordinary message went into the reserve")
	}
	e.pass("events", 60)
	e.retain()
	e.must(e.send("events", 10))
}

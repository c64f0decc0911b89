package landing

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// numbered returns the marks of a request with the sequence numbers [from, to).
func numbered(kind Kind, name string, from, to int64) (marks []Mark) {
	for i := from; i < to; i++ {
		marks = append(marks, Mark{Kind: kind, Cursor: Name("test", name), Sequence: i, Fingerprint: from})
	}
	return marks
}

// stage adds the messages of one request that are no repeats. Each has its sequence number as its flag.
func (s store) stage(c *Claims, b *spool.Batch, marks []Mark) (repeats []Mark, err error) {
	c.Begin(s.Table)
	b.BeginGroup()
	for _, m := range marks {
		var repeated bool
		if repeated, err = c.Repeated(m); err != nil {
			c.Drop()
			break
		}
		if repeated {
			repeats = append(repeats, m)
			continue
		}
		_, err = b.Add(s.o.Spool.Queue("t", 0), &message.Message{Flag: int32(m.Sequence), Body: make([]byte, 1500), Properties: c.Add(nil, b.Len(), [2]Mark{m})})
		must(s.t, err)
	}
	_, err = b.EndGroup(err)
	return repeats, err
}

// put stores one request, and returns its repeats.
func (s store) put(marks []Mark) []Mark {
	s.t.Helper()
	var c Claims
	var b spool.Batch
	repeats, err := s.stage(&c, &b, marks)
	must(s.t, err)
	if b.Len() > 0 {
		must(s.t, s.o.Spool.Append(&b))
	}
	c.Settle(&b, func(int) bool { return true })
	return repeats
}

// flags returns the flags of all records.
func (s store) flags() (flags []int32) {
	must(s.t, s.o.Spool.Flush(s.t.Context()))
	must(s.t, s.o.Spool.EachRecord(0, func(v *message.View) bool { flags = append(flags, v.Flag()); return true }))
	return flags
}

func wantSequence(t *testing.T, what string, got []int32, n int) {
	t.Helper()
	for i := range max(n, len(got)) {
		if len(got) != n || got[i] != int32(i) {
			t.Fatalf("%s: stored %v, want each of 0 to %d once", what, got, n-1)
		}
	}
}

func TestARetryAfterAPowerCutAnywhereStoresOnlyWhatIsMissing(t *testing.T) {
	fixture.Slow(t)
	for _, flush := range []spool.FlushMode{spool.FlushSync, spool.FlushAsync} {
		from, torn := int64(0), 0
		s, stopCuts := openWithPowerCuts(t, flush, func(after store, _ faultfs.Op) {
			request := numbered(Producer, "slot", from, from+10)
			torn += len(after.put(request)) % 10
			wantSequence(t, "after the retry", after.flags(), int(from+10))
			var found []int32
			after.Find(request, func(_ int, v *message.View) { found = append(found, v.Flag()-int32(from)) })
			wantSequence(t, "first results", found, 10)
		})
		for ; from < 60; from += 10 {
			s.put(numbered(Producer, "slot", from, from+10))
			if from%30 == 10 {
				must(t, s.saver.Save())
			}
			must(t, s.o.Spool.Flush(t.Context()))
		}
		stopCuts()
		if torn == 0 {
			t.Errorf("%v: no batch was torn", flush)
		}
	}
}

func TestASnapshotBetweenAnAppendAndItsOutcomeMissesNoMark(t *testing.T) {
	s, request := fresh(t), numbered(Key, "k", 0, 3)
	var c Claims
	var b spool.Batch
	_, err := s.stage(&c, &b, request)
	must(t, errors.Join(err, s.o.Spool.Append(&b)))
	must(t, s.saver.Save())
	if repeats := s.restart().put(request); len(repeats) != 3 {
		t.Errorf("%d of 3 messages are recognized", len(repeats))
	}
}

func TestARequestWaitsForTheOutcomeOfItsEarlierCopy(t *testing.T) {
	for _, stored := range []bool{true, false} {
		s, request := fresh(t), numbered(Key, "k", 0, 2)
		var first, second Claims
		var b spool.Batch
		_, err := s.stage(&first, &b, request)
		must(t, err)
		for _, c := range []*Claims{&first, &second} {
			if _, err := s.stage(c, new(spool.Batch), request); !errors.Is(err, ErrBusy) {
				t.Fatalf("a copy gets %v", err)
			}
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if second.Waiter()(ended) == nil {
			t.Error("the wait has ended before the outcome")
		}
		waited := make(chan error)
		go func() { waited <- second.Waiter()(t.Context()) }()
		if stored {
			must(t, s.o.Spool.Append(&b))
		}
		first.Settle(&b, func(int) bool { return stored })
		must(t, <-waited)
		s.put(request)
		wantSequence(t, "after both", s.flags(), 2)
	}
}

func TestAnotherRequestWithAUsedKeyOrNumberIsRejected(t *testing.T) {
	s := fresh(t)
	old := numbered(Producer, "slot", 0, 2)
	s.put(old)
	s.put(numbered(Producer, "slot", 2, 4))
	s.put(numbered(Key, "k", 0, 1))
	other := numbered(Key, "k", 0, 3)
	for i := range other {
		other[i].Fingerprint = 7
	}
	for _, request := range [][]Mark{old, other} {
		if _, err := s.stage(new(Claims), new(spool.Batch), request); !errors.Is(err, ErrConflict) {
			t.Errorf("%+v: %v", request[0], err)
		}
	}
	if len(s.holders) != 0 {
		t.Errorf("%d cursors stay claimed", len(s.holders))
	}
}

func TestAPositionIsThatOfTheLastRecordAndMayGoBack(t *testing.T) {
	s, id := fresh(t), Name("test", "file")
	for i, sequence := range []int64{5, math.MaxInt64, -3, -3} {
		if repeats := s.put([]Mark{{Kind: Position, Cursor: id, Sequence: sequence, Fingerprint: int64(i)}}); repeats != nil {
			t.Errorf("%d is a repeat", sequence)
		}
		if i%2 == 1 {
			must(t, s.saver.Save())
		}
		s = s.restart()
		if got, fingerprint, ok := s.Position(id); !ok || got != sequence || fingerprint != int64(i) {
			t.Errorf("position %d with %d, found: %t; want %d with %d", got, fingerprint, ok, sequence, i)
		}
	}
	s.Forget(id)
	if _, _, ok := s.Position(id); ok {
		t.Error("a forgotten position is found")
	}
}

func TestTheWindowIsBoundedInCountAndTime(t *testing.T) {
	const limit = 8
	s := fresh(t)
	s.keys.limit = limit
	known := func(kind Kind, name string) bool { _, ok := s.window(kind).get(Name("test", name)); return ok }
	s.put(numbered(Producer, "slot", 0, 1))
	for i := range 5 * limit {
		s.put(numbered(Key, strconv.Itoa(i), 0, 1))
		if n := len(s.keys.young) + len(s.keys.old); !known(Key, strconv.Itoa(max(i-limit+1, 0))) || n > 2*limit {
			t.Fatalf("after key %d, the window has %d and lacks one of the last %d", i, n, limit)
		}
	}
	if s.passTime(saveInterval); len(s.Problems()) != 1 {
		t.Error("a window of seconds is not reported")
	}
	if s.passTime(time.Minute); len(s.Problems()) != 0 {
		t.Error("the report stays after the flood")
	}
	s.passTime(windowTime)
	must(t, s.saver.Save())
	s = s.restart()
	if s.passTime(windowTime - time.Second); !known(Producer, "slot") {
		t.Error("keys have pushed out a producer, or it is forgotten too early")
	}
	if s.passTime(time.Second); known(Producer, "slot") || len(s.keys.young)+len(s.keys.old) > 0 {
		t.Error("cursors outlast twice the window")
	}
}

func TestOnlyTheSameAppendContinuesAMark(t *testing.T) {
	s, request := fresh(t), numbered(Key, "k", 0, 4)
	s.put(request[:1])
	time.Sleep(2 * time.Millisecond) // the next store time differs
	forged := new(secret).appendInputMark(nil, request[3])
	for _, value := range []string{continued, string(forged)} {
		var b spool.Batch
		_, err := b.Add(s.o.Spool.Queue("t", 0), &message.Message{Properties: message.AppendProperty(nil, cargo.PropertyMark, value)})
		must(t, errors.Join(err, s.o.Spool.Append(&b)))
	}
	if repeats := s.restart().put(request); !slices.Equal(repeats, request[:1]) {
		t.Errorf("repeats: %+v", repeats)
	}
}

func TestPropertiesWithoutRoomForAMarkStayAsTheyAre(t *testing.T) {
	s, marks := fresh(t), numbered(Key, "k", 0, 2)
	var c Claims
	c.Begin(s.Table)
	_, err := c.Repeated(marks[0])
	must(t, err)
	long := message.AppendProperty(nil, "a", strings.Repeat("x", message.MaxPropertiesLen-40))
	if got := c.Add(slices.Clone(long), 0, [2]Mark{marks[0]}); !bytes.Equal(got, long) {
		t.Errorf("%d bytes became %d", len(long), len(got))
	}
	if value, _ := message.Property(c.Add(nil, 1, [2]Mark{marks[1]}), cargo.PropertyMark); s.secret.parseInputMark(value) != marks[1] {
		t.Errorf("the next mark is %q", value)
	}
}

func FuzzInputMark(f *testing.F) {
	var s secret
	f.Add(s.appendInputMark(nil, Mark{Kind: Key, Cursor: mine, Sequence: -12, Fingerprint: 3}))
	f.Fuzz(func(t *testing.T, value []byte) {
		if m := s.parseInputMark(value); m.Kind != 0 {
			again := s.appendInputMark(nil, m)
			if s.parseInputMark(again) != m || !IsInputMark(again) || 2*len(again)+len(cargo.PropertyMark)+3 > MaxMarkBytes {
				t.Errorf("%+v is written as %q", m, again)
			}
		}
	})
}

package spool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment"
)

// testOptions are a store of small files in dir.
func testOptions(t testing.TB, dir string) Options {
	var w io.Writer = io.Discard
	if os.Getenv("SPOOL_TEST_LOG") != "" {
		w = os.Stderr
	}
	return Options{
		PackQueues: os.Getenv("SPOOL_TEST_PACKED") != "",
		Dir:        dir, SegmentBytes: 64 << 10, QueueFileEntries: 100, Index: index.Geometry{Slots: 40, Entries: 120},
		StoreHost:  netip.MustParseAddrPort("127.0.0.1:10911"),
		FS:         testfs.New(),
		StallLimit: time.Hour, // a busy host must not make appends fail
		Logger:     slog.New(slog.NewTextHandler(w, nil)),
	}
}

func mustOpen(t testing.TB, o Options) *Spool {
	t.Helper()
	s, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// start runs s and returns a function that stops it.
func start(t testing.TB, s *Spool) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Run: %v", err)
		}
	}
	t.Cleanup(stop)
	return stop
}

// runOnce does all background work that is due in a spool that does not run. Unlike Run, it
// leaves the same files every time.
func runOnce(t testing.TB, s *Spool) {
	t.Helper()
	if err := errors.Join(s.log.Flush(t.Context()), s.queues.DispatchAll(), indexAll(s), s.log.Preparer.PrepareNext()); err != nil {
		t.Fatal(err)
	}
	s.retention.Pass(t.Context())
	for more := true; more; {
		var err error
		if more, err = s.log.Preparer.FillStep(); err != nil {
			t.Fatal(err)
		}
	}
}

// indexAll indexes the dispatched records of a spool that does not run.
func indexAll(s *Spool) error {
	err := s.index.Recover()
	for more := true; more && err == nil; {
		more, err = s.index.Step()
	}
	return err
}

func queueOf(b *Batch, i int) *Queue {
	q, _ := b.Record(i)
	return q
}

// shutDown ends a spool that does not run, cleanly or as kill -9 does.
func shutDown(t testing.TB, s *Spool, clean bool) {
	t.Helper()
	end := s.Close
	if clean {
		runOnce(t, s)
		end = s.stop
	}
	if err := end(); err != nil {
		t.Fatal(err)
	}
}

func msg(body string) *message.Message {
	return &message.Message{
		BornHost: netip.MustParseAddrPort("10.0.0.1:4321"), BornTimestamp: 1,
		Body: []byte(body), Properties: []byte("TAGS\x01a\x02"),
	}
}

// put appends one message and waits until it is durable.
func put(t testing.TB, s *Spool, q *Queue, body string) Result {
	t.Helper()
	var b Batch
	if _, err := b.Add(q, msg(body)); err != nil {
		t.Fatal(err)
	}
	if err := s.Append(&b); err != nil {
		t.Fatal(err)
	}
	if err := s.WaitDurable(t.Context(), b.End()); err != nil {
		t.Fatal(err)
	}
	return b.Result(0)
}

// bodies reads everything in q.
func bodies(t testing.TB, s *Spool, q *Queue) []string {
	t.Helper()
	var out []string
	var recs Records
	for at := q.Min(); at < q.Max(); {
		r := s.Read(q, at, Limit{Messages: 32, Bytes: 256 << 10}, nil, &recs)
		if r.Next <= at {
			t.Fatalf("read at %d: %v, next %d", at, r.Status, r.Next)
		}
		body := recs.AppendTo(nil)
		if err := message.EachRecord(body, func(rec []byte) bool {
			var m message.Message
			if err := message.Decode(rec, &m); err != nil {
				t.Fatal(err)
			}
			out = append(out, string(m.Body))
			return true
		}); err != nil {
			t.Fatal(err)
		}
		recs.Release()
		at = r.Next
	}
	return out
}

func TestAppendReadReopen(t *testing.T) {
	fixture.Slow(t)
	o := testOptions(t, t.TempDir())
	o.FS = segment.OS() // with real syncs and direct writes
	var want []string
	for round := range 4 {
		s := mustOpen(t, o)
		q := s.Queue("TopicTest", 1)
		if got := bodies(t, s, q); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("round %d: got %d messages, want %d", round, len(got), len(want))
		}
		stop := start(t, s)
		for i := range 300 {
			body := fmt.Sprintf("round %d message %d %0300d", round, i, i)
			r := put(t, s, q, body)
			if r.QueueOffset != int64(len(want)) {
				t.Fatalf("queue offset %d, want %d", r.QueueOffset, len(want))
			}
			want = append(want, body)
		}
		if got := bodies(t, s, q); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("round %d: got %d messages, want %d", round, len(got), len(want))
		}
		stop()
	}
}

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 1)) }

func decode(t testing.TB, rec []byte) message.Message {
	t.Helper()
	var m message.Message
	if err := message.Decode(rec, &m); err != nil {
		t.Fatal(err)
	}
	return m
}

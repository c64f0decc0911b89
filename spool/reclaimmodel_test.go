package spool

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// An edge is a sidecar's store, driven by one goroutine, beside a model of what it must have.
// Each topic has one queue, and a cursor unless it is called "local".
type edge struct {
	t      *testing.T
	o      Options
	ffs    *faultfs.FS
	s      *Spool
	sent   map[string][]string // bodies by offset
	passed map[string]int64
	unread []Unread // of local consumers
}

func newEdge(t *testing.T, segments int64, packed bool) *edge {
	t.Helper()
	e := &edge{t: t, sent: map[string][]string{}, passed: map[string]int64{}}
	e.s, e.ffs, e.o = faultStore(t, func(o *Options) {
		o.SegmentBytes, o.MaxBytes, o.Index = 16<<10, segments*16<<10, index.Geometry{}
		o.KeepUnread, o.PackQueues = true, packed
	})
	e.s.KeepFor(e.consumers)
	e.ffs.SetFree(500e9)
	e.s.dir.HasBallast.Store(true) // two megabytes to copy at every power cut
	t.Cleanup(func() { _ = e.s.Close() })
	return e
}

func (e *edge) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

func (e *edge) cursor(topic string) *Cursor {
	q := e.s.Queue(topic, 0)
	c, err := e.s.Cursor("lane", q, q.Min())
	e.must(err)
	return c
}

func (e *edge) send(topic string, size int) error {
	if topic != "local" {
		e.cursor(topic)
	}
	body := fmt.Sprintf("%s %0*d", topic, size, e.s.log.End())
	r, err := tryPut(e.t, e.s, e.s.Queue(topic, 0), body)
	if err != nil {
		return err
	}
	if want := int64(len(e.sent[topic])); r.QueueOffset != want {
		e.t.Fatalf("%s: offset %d, want %d", topic, r.QueueOffset, want)
	}
	e.sent[topic] = append(e.sent[topic], body)
	_ = e.s.queues.DispatchAll() // after a fault the next one does it
	return nil
}

// pass moves a topic's cursor so that it holds no more than the last few.
func (e *edge) pass(topic string, keep int) {
	e.passed[topic] = max(e.passed[topic], int64(len(e.sent[topic])-keep))
	e.cursor(topic).Advance(e.passed[topic])
	_ = e.s.queues.Cursors().Save()
}

// outage writes about so many segments of telemetry that is given up, each with an event that is not.
func (e *edge) outage(segments int) {
	e.t.Helper()
	for range segments {
		e.must(e.send("events", 50))
		e.must(e.send("local", 50))
		for range 4 {
			e.must(e.send("telemetry", 3800))
		}
		e.pass("telemetry", 2)
	}
}

func (e *edge) retain() { e.s.retention.Pass(e.t.Context()) }

// endKeepTime lets forwarded messages expire at once, until the next start.
func (e *edge) endKeepTime() {
	e.must(e.s.SetRetention(Retention{MaxAge: 1}))
	e.s.retention.NoteEnd()
}

// restart stops properly, removes files, and opens the store again.
func (e *edge) restart(remove ...string) {
	e.t.Helper()
	e.must(e.s.stop())
	for _, pattern := range remove {
		paths, _ := filepath.Glob(filepath.Join(e.o.Dir, pattern))
		for _, path := range paths {
			e.must(e.ffs.RemoveAll(path))
		}
	}
	e.open()
}

func (e *edge) open() {
	e.s = mustOpen(e.t, e.o)
	e.s.KeepFor(e.consumers)
}

func (e *edge) consumers() []Unread { return e.unread }

// check demands that s has what is held, that no queue has a hole, and that nothing is called lost.
func (e *edge) check(s *Spool, when string) {
	e.t.Helper()
	for topic, sent := range e.sent {
		q := s.Queue(topic, 0)
		if q.Max() < int64(len(sent)) || topic != "local" && q.Min() > e.passed[topic] {
			e.t.Fatalf("%s: %s is [%d, %d), held are [%d, %d)", when, topic, q.Min(), q.Max(), e.passed[topic], len(sent))
		}
		got, _ := readAll(e.t, s, q)
		for at := q.Min(); at < int64(len(sent)); at++ {
			if got[at] != sent[at] {
				e.t.Fatalf("%s: %s [%d, %d) has %.20q at %d", when, topic, q.Min(), q.Max(), got[at], at)
			}
		}
	}
	for _, u := range e.unread {
		if oldest := s.Queue(u.Topic, 0).Min(); u.Rank > 0 && oldest > u.From {
			e.t.Fatalf("%s: %s begins at %d, and is unread from %d", when, u.Topic, oldest, u.From)
		}
	}
	if losses := s.Losses(); len(losses) > 0 {
		e.t.Fatalf("%s: %+v", when, losses)
	}
}

// inspect returns what the offline tools find wrong with a store, and the bodies in it.
func inspect(t *testing.T, dir string) (findings []string, bodies map[string]bool) {
	t.Helper()
	s, err := offline.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	_, err1 := s.Verify(t.Context(), func(f offline.Finding) { findings = append(findings, f.String()) }, nil)
	bodies, last := map[string]bool{}, int64(-1)
	_, err2 := s.Walk(t.Context(), offline.Walk{Record: func(v *message.View) bool {
		if v.PhysicalOffset() <= last {
			t.Errorf("log offset %d follows %d", v.PhysicalOffset(), last)
		}
		bodies[string(v.Body())], last = true, v.PhysicalOffset()
		return true
	}})
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	return findings, bodies
}

// checkCut looks at what a power cut now leaves: with the tools, opened, and after a round of retention.
func (e *edge) checkCut(seed uint64, when string) {
	e.t.Helper()
	o := cutPower(e.t, e.ffs, e.o, seed)
	defer os.RemoveAll(o.Dir)
	findings, found := inspect(e.t, o.Dir)
	if len(findings) > 0 && o.PackQueues { // queue files may be torn behind the checkpoint
		e.t.Fatalf("%s: %q", when, findings)
	}
	for _, body := range e.sent["events"][e.passed["events"]:] {
		if !found[body] {
			e.t.Fatalf("%s: the tools do not see %q", when, body)
		}
	}
	ffs, err := faultfs.New(o.Dir)
	e.must(err)
	ffs.SetFree(500e9)
	o.FS = ffs
	s := mustOpenLikeExport(e.t, o)
	defer s.Close()
	s.KeepFor(e.consumers)
	e.check(s, when)
	s.dir.HasBallast.Store(true)
	s.retention.Pass(e.t.Context())
	e.check(s, when+", and retention")
}

// lifeOfHeldFiles has them made, merged, written anew and removed, in rounds of retention
// that a hook sees.
func (e *edge) lifeOfHeldFiles(hook func(faultfs.Op) *faultfs.Fault) {
	round := func() {
		e.ffs.SetHook(hook)
		e.retain()
		e.ffs.SetHook(nil)
		e.retain()
		e.check(e.s, "after a round")
	}
	e.unread = []Unread{{Topic: "local", Rank: 1}}
	e.outage(3)
	for i := range 4 {
		if e.outage(1); i == 3 {
			e.pass("events", 4)
		}
		round()
	}
	if e.s.Stats().HeldBytes == 0 {
		e.t.Fatal("nothing was copied")
	}
	e.pass("events", 0)
	e.pass("telemetry", 0)
	e.unread = nil
	e.endKeepTime()
	round()
	if files := e.s.log.Retained().Files(); len(files) > 0 {
		e.t.Fatalf("nothing is held, and there are %v", files)
	}
}

func TestPowerCutWhileReclaimingSample(t *testing.T) {
	fixture.Slow(t)
	powerCutWhileReclaiming(t, 7)
}

// powerCutWhileReclaiming cuts the power before every stride-th call.
func powerCutWhileReclaiming(t *testing.T, stride int) {
	for _, packed := range []bool{true, false} {
		e := newEdge(t, 4, packed)
		e.lifeOfHeldFiles(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind != faultfs.Read && op.Kind != faultfs.Map && op.N%stride == 0 && (packed || op.N%4 == 0) {
				e.checkCut(uint64(op.N), fmt.Sprintf("power cut before %s %s", op.Kind, op.Name))
			}
			return nil
		})
	}
}

func TestAnyCallOfReclaimingFailsSample(t *testing.T) {
	fixture.Slow(t)
	anyCallOfReclaimingFails(t, 7)
}

// anyCallOfReclaimingFails fails every stride-th call, each in a run of its own.
func anyCallOfReclaimingFails(t *testing.T, stride int) {
	for at, failed := 0, true; failed; at += stride {
		e, n := newEdge(t, 4, true), 0
		e.lifeOfHeldFiles(func(op faultfs.Op) *faultfs.Fault {
			if name := strings.TrimPrefix(op.Name, e.o.Dir); !strings.HasPrefix(name, "/held") && op.Kind != faultfs.Rename {
				return nil
			}
			if n++; n-1 != at {
				return nil
			}
			return &faultfs.Fault{Err: []error{syscall.EIO, syscall.ENOSPC}[at%2], Written: op.Len / 2}
		})
		e.outage(4)
		e.checkCut(uint64(at), fmt.Sprintf("call %d failed", at))
		e.must(e.s.Close())
		failed = n > at
	}
}

// TestModelOfHeldMessages does random operations. With SPOOL_SWEEP it does many more.
func TestModelOfHeldMessages(t *testing.T) {
	fixture.Slow(t)
	seeds := uint64(2)
	if os.Getenv("SPOOL_SWEEP") != "" {
		seeds = 40
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			e, rng := newEdge(t, 12, seed%2 == 0), newRand(seed)
			for step := range 1500 {
				e.randomStep(rng, fmt.Sprint("step ", step))
			}
			e.must(e.s.stop())
			if findings, _ := inspect(t, e.o.Dir); len(findings) > 0 {
				t.Errorf("%q", findings)
			}
		})
	}
}

func (e *edge) randomStep(rng *rand.Rand, when string) {
	slow := []string{"events", "letters", "bulk"}[rng.IntN(3)]
	switch op := rng.IntN(1000); {
	case op < 880:
		topic, size := []string{"telemetry", "telemetry", "local", slow}[op%4], rng.IntN(3000)
		if topic == slow && slow != "bulk" {
			size /= 20
		}
		if err := e.send(topic, size); err != nil && e.heldBytes() < (e.o.MaxBytes-2*e.o.SegmentBytes)*3/4 {
			e.t.Fatalf("%s: refused while %d bytes are held: %v", when, e.heldBytes(), err)
		}
		if e.pass("telemetry", 5); e.s.Writable() == nil {
			return
		}
	case op < 895:
		e.pass(slow, rng.IntN(len(e.sent[slow])-int(e.passed[slow])+1))
	case op < 897:
		e.must(e.s.DeleteTopic(slow))
		e.sent[slow], e.passed[slow] = nil, 0
	case op < 902:
		e.restart()
	case op < 907:
		e.restart("queues/units")
	case op < 912:
		e.must(e.s.Close())
		e.open()
	case op < 917:
		e.checkCut(rng.Uint64(), when)
	case op < 922: // a consumer reads some more, and stops again
		topic := []string{"telemetry", "local"}[op%2]
		e.unread = []Unread{{Topic: topic, From: int64(rng.IntN(len(e.sent[topic]) + 1))}}
	}
	e.s.dir.HasBallast.Store(true)
	e.retain()
	e.check(e.s, when)
	e.checkTally(when)
}

func (e *edge) heldBytes() (n int64) {
	for topic, sent := range e.sent {
		for _, body := range sent[e.passed[topic]:] {
			if topic != "local" {
				n += int64(len(body)) + 130
			}
		}
	}
	return n
}

// checkTally compares the running count with a fresh one.
func (e *edge) checkTally(when string) {
	if err := e.s.retention.AuditTally(); err != nil {
		e.t.Fatalf("%s: %v", when, err)
	}
}

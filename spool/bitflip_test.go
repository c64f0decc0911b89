package spool

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
)

// flipStore makes a small store with every kind of file: three segments, two
// queues, a cursor, an index.
func flipStore(t *testing.T, o Options, properly bool) (bodies map[string]bool) {
	t.Helper()
	bodies = make(map[string]bool)
	s := mustOpen(t, o)
	for i := range 2 {
		for j := range 25 {
			body := fmt.Sprintf("%d-%d-%s", i, j, strings.Repeat("x", 500))
			m := msg(body)
			m.Properties = message.AppendProperty(nil, message.PropertyUniqueKey, fmt.Sprintf("U%d-%d", i, j))
			var b Batch
			if _, err := b.Add(s.Queue("keyed", int32(i)), m); err != nil {
				t.Fatal(err)
			}
			if err := s.Append(&b); err != nil {
				t.Fatal(err)
			}
			if err := s.WaitDurable(context.Background(), b.End()); err != nil {
				t.Fatal(err)
			}
			bodies[body] = true
		}
		if err := s.queues.DispatchAll(); err != nil {
			t.Fatal(err)
		}
		c, err := s.Cursor("reader", s.Queue("keyed", int32(i)), 0)
		if err != nil {
			t.Fatal(err)
		}
		c.Advance(7)
		if err := s.queues.Cursors().Save(); err != nil {
			t.Fatal(err)
		}
	}
	if !properly {
		runOnce(t, s)
		if err := s.checkpoints.save(); err != nil {
			t.Fatal(err)
		}
	}
	shutDown(t, s, properly)
	return bodies
}

// checkFlipped opens a store of which one bit was flipped: it starts, at most one
// message is gone, no other is changed or doubled, and messages are taken.
func checkFlipped(t *testing.T, o Options, bodies map[string]bool) {
	t.Helper()
	s, err := openLikeExport(t, o)
	if err != nil {
		t.Errorf("does not start: %v", err)
		return
	}
	defer s.Close()
	if err := s.queues.DispatchAll(); err != nil {
		t.Error(err)
	}
	seen := make(map[string]bool)
	for i := range int32(2) {
		q := s.Queue("keyed", i)
		var r Records
		for at := q.Min(); at < q.Max(); {
			res := s.Read(q, at, Limit{Messages: 100}, nil, &r)
			r.Each(func(rec []byte) bool {
				v, err := message.ViewOf(rec)
				if err != nil {
					t.Errorf("read: %v", err)
					return false
				}
				body := string(v.Body())
				if !bodies[body] || seen[body] {
					t.Errorf("a message that was never stored, or a second time: %.20q", body)
				}
				seen[body] = true
				return true
			})
			r.Release()
			if res.Next <= at {
				t.Errorf("stuck at %d: %v", at, res.Status)
				break
			}
			at = res.Next
		}
	}
	if len(seen) < len(bodies)-1 {
		t.Errorf("%d of %d messages are left", len(seen), len(bodies))
	}
	for _, c := range s.Cursors() {
		if c.Name == "reader" && c.Offset > 7 {
			t.Errorf("a cursor is at %d, it was at 7", c.Offset)
		}
	}
	put(t, s, s.Queue("keyed", 0), "after")
}

func TestBitFlipsSample(t *testing.T) {
	fixture.Slow(t)
	bitFlips(t, 499)
}

// bitFlips flips one bit of every stride-th byte of a small store, one at a time. A stride of 1
// flips every bit, in all four kinds of store.
func bitFlips(t *testing.T, stride int) {
	for _, properly := range []bool{true, false} {
		for _, packed := range []bool{true, false} {
			if packed != properly && stride > 1 {
				continue
			}
			t.Run(fmt.Sprintf("stopped properly %v, queues packed %v", properly, packed), func(t *testing.T) {
				t.Parallel()
				flipAll(t, properly, packed, stride)
			})
		}
	}
}

func flipAll(t *testing.T, properly, packed bool, stride int) {
	o := testOptions(t, filepath.Join(t.TempDir(), "origin"))
	o.SegmentBytes, o.PackQueues = checkpoint.MinSegmentBytes, packed
	bodies := flipStore(t, o, properly)
	for _, name := range []string{"ballast", "spare"} { // nothing is in them, and copying takes time
		if err := os.RemoveAll(filepath.Join(o.Dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	work := o
	work.Dir = filepath.Join(t.TempDir(), "flipped")
	flips := 0
	err := filepath.Walk(o.Dir, func(path string, fi os.FileInfo, err error) error {
		if err != nil || fi.IsDir() {
			return err
		}
		rel, _ := filepath.Rel(o.Dir, path)
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for at := range data {
			// Long stretches of zeros are room that nobody uses.
			if len(strings.Trim(string(data[max(0, at-64):min(at+64, len(data))]), "\x00")) == 0 {
				continue
			}
			for _, bit := range flipBits(at, stride) {
				flips++
				b := slices.Clone(data)
				b[at] ^= 1 << bit
				if err := os.RemoveAll(work.Dir); err != nil {
					return err
				}
				if err := os.CopyFS(work.Dir, os.DirFS(o.Dir)); err != nil {
					return err
				}
				if err := os.WriteFile(filepath.Join(work.Dir, rel), b, 0o644); err != nil {
					return err
				}
				if checkFlipped(t, work, bodies); t.Failed() {
					t.Fatalf("bit %d of byte %d of %s", bit, at, rel)
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d flips", flips)
}

// flipBits are the bits of a byte that are flipped, one at a time.
func flipBits(at, stride int) []int {
	if stride == 1 {
		return []int{0, 1, 2, 3, 4, 5, 6, 7}
	}
	if at%stride != 0 {
		return nil
	}
	return []int{at / stride % 8}
}

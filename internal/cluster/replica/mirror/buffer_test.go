package mirror

import (
	"errors"
	"io"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func wantEmptyBuffer(t *testing.T, s *Source) {
	t.Helper()
	if s.buffer.bytes != 0 {
		t.Errorf("%d bytes are still buffered", s.buffer.bytes)
	}
}

func wantOverflow(t *testing.T, sl *slave) {
	t.Helper()
	if _, _, err := sl.feed.Next(); !errors.Is(err, ErrOverflow) {
		t.Fatalf("the stalled feed returned %v", err)
	}
}

func TestStalledFeedOverflowsAlone(t *testing.T) {
	s := newMaster(t, nil)
	stalled, healthy := attachEmpty(t, s), attachEmpty(t, s)
	moves := createFile(t, s, "cursors.at")
	for i := range bufferLimit / 4096 {
		writeAt(t, moves, pattern(uint64(i), 4096), 0)
		if s.buffer.bytes > bufferLimit {
			t.Fatalf("%d bytes are buffered", s.buffer.bytes)
		}
		if i%100 == 0 {
			healthy.drain()
		}
	}
	wantOverflow(t, stalled)
	healthy.wantCopy()
	wantEmptyBuffer(t, s)
	attach(t, s, fastFS(), stalled.dir).wantCopy()
}

func TestLargeFileDoesNotOverflow(t *testing.T) {
	fixture.Slow(t)
	data := pattern(1, bufferLimit*3/2)
	for name, piece := range map[string]int{"one write": len(data), "streamed": 8 << 10} {
		t.Run(name, func(t *testing.T) {
			s := newMaster(t, nil)
			first, second := attachEmpty(t, s), attachEmpty(t, s)
			must(t, stateFile(s, "config/consumerOffset.json").SaveFrom(func(w io.Writer) (err error) {
				for at := 0; at < len(data) && err == nil; at += piece {
					_, err = w.Write(data[at:][:piece])
				}
				return err
			}))
			first.wantCopy()
			second.wantCopy()
			wantEmptyBuffer(t, s)
			if len(s.inodes) != 0 {
				t.Errorf("%d files are still open", len(s.inodes))
			}
		})
	}
}

// A slave must not get newer data at an older position of the stream: it would be ahead of its log.
func TestDeferredWriteKeepsItsData(t *testing.T) {
	const name = "transaction/redo"
	old := pattern(1, deferAbove+1)
	s := newMaster(t, nil)
	sl := attachEmpty(t, s)
	f := createFile(t, s, name)
	writeAt(t, f, old, 0)
	must(t, f.Close())
	if s.buffer.bytes >= len(old) {
		t.Fatal("the write was not deferred")
	}
	f, err := s.Open(s.store.path(name))
	must(t, err)
	writeAt(t, f, pattern(2, len(old)), 0)
	must(t, errors.Join(f.Truncate(5), f.Close()))
	for range deferAbove / maxChunkSize {
		sl.step()
	}
	if got := stateOf(t, sl.dir)[name]; len(got) < len(old)/2 || got != string(old[:len(got)]) {
		t.Fatalf("the slave's %d bytes are not the beginning of the first write", len(got))
	}
	sl.wantCopy()
	wantEmptyBuffer(t, s)
}

func TestOverwritingTooMuchUnsentDataOverflows(t *testing.T) {
	s := newMaster(t, nil)
	stalled, healthy := attachEmpty(t, s), attachEmpty(t, s)
	f := createFile(t, s, "transaction/redo")
	writeAt(t, f, pattern(1, bufferLimit+1), 0)
	healthy.drain()
	must(t, f.Truncate(0))
	wantOverflow(t, stalled)
	healthy.wantCopy()
	wantEmptyBuffer(t, s)
}

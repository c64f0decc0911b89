package consumequeue

import (
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/spool/segment"
)

// A queue file is cleared without taking blocks that it did not have.
func TestClearTailLeavesHoles(t *testing.T) {
	f, err := segment.OS().Create(filepath.Join(t.TempDir(), "queue"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	const size = 1 << 20
	for _, at := range []int64{100, 300 << 10, size - 20} {
		if _, err := f.WriteAt([]byte("a unit of the queue."), at); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	before, err := f.Allocated()
	if err != nil {
		t.Fatal(err)
	}
	if before >= size {
		t.Skip("no sparse files here")
	}
	if cleared, err := clearTail(f, 110, size); err != nil || !cleared {
		t.Fatalf("cleared: %v, %v", cleared, err)
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	if after, err := f.Allocated(); err != nil || after > before {
		t.Errorf("%d bytes are allocated, there were %d before: %v", after, before, err)
	}
	all := make([]byte, size)
	if _, err := f.ReadAt(all, 0); err != nil {
		t.Fatal(err)
	}
	for i, b := range all {
		if (b != 0) != (i >= 100 && i < 110) {
			t.Fatalf("byte %d is %d", i, b)
		}
	}
}

package commitlog

import "testing"

func TestGrowDoublesOnlySmallBatches(t *testing.T) {
	const recordBytes = 1 << 10
	var b Batch
	allocated := 0
	for len(b.buf) < 8<<20 {
		before := cap(b.buf)
		b.Grow(1, recordBytes)
		if cap(b.buf) != before {
			allocated += cap(b.buf)
		}
		b.buf = b.buf[:len(b.buf)+recordBytes]
		switch size := len(b.buf); {
		case cap(b.buf) < size+len(padding):
			t.Fatalf("a batch of %d bytes has no space for its padding", size)
		case size <= 512<<10 && allocated > 2*cap(b.buf):
			t.Fatalf("%d bytes were allocated on the way to a capacity of %d", allocated, cap(b.buf))
		case size > 1<<20 && cap(b.buf) > size*3/2:
			t.Fatalf("a batch of %d bytes has a capacity of %d", size, cap(b.buf))
		}
	}
}

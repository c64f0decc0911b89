package remoting

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
)

func TestSmallBufferKeepsNoLargeFrame(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	b := newFrameBuffer(DefaultMaxFrame, nil)
	b.small = true
	for range 200 {
		var sizes []int
		var sent []byte
		for range 1 + random.IntN(4) {
			size := 4 + random.IntN(1<<random.IntN(21))
			sizes, sent = append(sizes, size), append(binary.BigEndian.AppendUint32(sent, uint32(size)), make([]byte, size)...)
		}
		for len(sent) > 0 {
			if !b.prepare() {
				b.beginLarge(nil)
			}
			n := copy(b.buf[b.w:], sent[:1+random.IntN(len(sent))])
			if n == 0 {
				t.Fatalf("a buffer of %d bytes has no space for a read", len(b.buf))
			}
			b.received(n)
			sent = sent[n:]
			for frame, err := b.next(); frame != nil || err != nil; frame, err = b.next() {
				if err != nil || len(frame) != sizes[0] {
					t.Fatalf("a frame of %d bytes, want %d: %v", len(frame), sizes[0], err)
				}
				sizes = sizes[1:]
				b.endLarge()
			}
		}
		if b.prepare(); len(sizes) > 0 || len(b.buf) > smallBuffer {
			t.Fatalf("%d frames are missing, and the buffer keeps %d bytes", len(sizes), len(b.buf))
		}
	}
}

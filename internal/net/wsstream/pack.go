package wsstream

import (
	"bytes"
	"sync"

	"github.com/klauspost/compress/s2"
)

var windows = sync.Pool{New: func() any { return new([Window]byte) }}

// Buffered returns a positive number if f has bytes that Read has not returned.
func (f *Inflater) Buffered() int { return len(f.unread) + f.From.Buffered() }

// Pack compresses the history until the next compressed block needs it. That of an idle stream is mostly repetitions.
// Buffered must be 0.
func (f *Inflater) Pack() {
	if len(f.history) == 0 {
		return
	}
	scratch := packBuffers.Get().(*[2 * Window]byte)
	defer packBuffers.Put(scratch)
	f.packed = bytes.Clone(s2.EncodeSnappyBetter(scratch[:], f.history))
	windows.Put((*[Window]byte)(f.history[:Window]))
	f.history, f.unread = nil, nil
}

var packBuffers = sync.Pool{New: func() any { return new([2 * Window]byte) }}

// unpack undoes Pack.
func (f *Inflater) unpack() {
	if f.packed != nil {
		f.history, _ = s2.Decode(windows.Get().(*[Window]byte)[:], f.packed) // Pack has encoded it
		f.packed = nil
	}
}

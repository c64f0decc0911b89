package remoting

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/bits"
	"sync"

	"github.com/sluicemq/sluice/internal/sched/membudget"
)

// A frameBuffer holds what one connection has received and not yet handled.
//
//	0 ──────── r ─────────────────── w ──────── len(buf)
//	 handled   │ frames, maybe half   │ room for the next read
//
// The buffer doubles only when it is full, whatever length a frame declares. On a server it grows
// to readMax at most, and only while the budget has spare memory. A frame that does not fit then is
// a large frame: it is read into a leased buffer of its own, which is returned once it is handled.
// With ClientOptions.SmallBuffers, so is a frame above smallBuffer.
type frameBuffer struct {
	buf   []byte
	r, w  int
	max   int   // largest frame, the length word included
	total int64 // bytes ever received

	parked [64]byte // buf while the connection waits without a buffer; see park

	filled bool // the last read left no room: there may be more to get at once
	small  bool // ClientOptions.SmallBuffers
	calm   int  // bursts in a row that needed no buffer above readMax

	budget   *membudget.Budget // nil: no limit
	spare    membudget.Lease   // for the connection's own buffer
	lease    membudget.Lease   // for a large frame
	large    *membudget.Buffer // buf is in it; nil unless a large frame is being read or handled
	given    bool              // a handler or a caller keeps large
	own      []byte            // the connection's own buffer meanwhile
	watchdog *membudget.Watchdog
}

func newFrameBuffer(maxFrame int, budget *membudget.Budget) frameBuffer {
	return frameBuffer{max: maxFrame, budget: budget, spare: budget.Lease(membudget.Spare), lease: budget.Lease(membudget.Input)}
}

// prepare makes room for a read. It returns false if the buffer is full and may not grow; the
// caller then leases the frame and calls beginLarge.
func (b *frameBuffer) prepare() bool {
	if b.large != nil {
		return true
	}
	burst := b.w
	if b.r > 0 {
		b.r, b.w = 0, copy(b.buf, b.buf[b.r:b.w])
	}
	switch {
	case len(b.buf) == 0:
		b.buf = make([]byte, readStart)
	case len(b.buf) < readStart:
		if b.w > 0 {
			b.buf = readBuffers.Get().(*[readStart]byte)[:]
			copy(b.buf, b.parked[:b.w])
		}
	case b.small && b.w == len(b.buf) && b.frameSize() > smallBuffer:
		return false
	case b.small:
		if b.filled && len(b.buf) < smallBuffer {
			b.resize(2 * len(b.buf))
		}
	case b.w == len(b.buf):
		size := min(2*len(b.buf), b.max)
		if b.budget != nil && size > readMax || !b.resize(size) {
			return false
		}
	case b.filled && len(b.buf) < readMax:
		b.resize(2 * len(b.buf))
	case len(b.buf) > readStart && burst <= len(b.buf)/4 && b.spare.Scarce():
		b.resize(max(readStart, 1<<bits.Len(uint(burst)))) // busier connections need it
	case len(b.buf) > readMax && b.w <= readMax/2:
		// A large frame has passed. Keep its memory while such frames are usual.
		if b.calm++; b.calm > 64 {
			b.resize(readMax)
		}
	}
	if b.w > readMax/2 {
		b.calm = 0
	}
	return true
}

// smallBuffer is the most that a connection with ClientOptions.SmallBuffers keeps, in bytes.
const smallBuffer = 64 << 10

// clientBuffers keeps the recycled buffers of clients, which have no budget. Nothing is leased from it.
var clientBuffers = membudget.New(0)

// cache returns where the buffers of large frames come from.
func (b *frameBuffer) cache() *membudget.Budget { return cmp.Or(b.budget, clientBuffers) }

var readBuffers = sync.Pool{New: func() any { return new([readStart]byte) }}

// park lends an empty buffer of the least size to other connections until more bytes arrive, and
// reports whether it did. Nothing may refer to its frames afterwards.
func (b *frameBuffer) park() bool {
	if len(b.buf) != readStart || b.r < b.w || b.filled {
		return false
	}
	readBuffers.Put((*[readStart]byte)(b.buf))
	b.buf, b.r, b.w = b.parked[:], 0, 0
	return true
}

func (b *frameBuffer) resize(size int) bool {
	if !b.spare.TryResize(size - readStart) {
		return false
	}
	buf := make([]byte, size)
	copy(buf, b.buf[:b.w])
	b.buf = buf
	return true
}

// frameSize returns the bytes of the incomplete frame that fills the buffer. next has checked them.
func (b *frameBuffer) frameSize() int { return 4 + int(binary.BigEndian.Uint32(b.buf)) }

// beginLarge moves the incomplete frame into a buffer that ends with it.
func (b *frameBuffer) beginLarge(evict func(error)) {
	size := b.frameSize()
	b.large, b.own = b.cache().Buffer(size), b.buf
	b.buf = b.large.Bytes[:size]
	copy(b.buf, b.own)
	b.watchdog = b.lease.Watch(evict)
}

// endLarge returns the memory of a large frame, if there is one.
func (b *frameBuffer) endLarge() {
	if b.large == nil {
		return
	}
	b.watchdog.Stop()
	if !b.given {
		b.cache().Recycle(b.large)
	}
	b.lease.Release()
	b.buf, b.r, b.w, b.filled = b.own, 0, 0, false
	b.large, b.own, b.watchdog, b.given = nil, nil, nil, false
}

// received counts n bytes that were read behind w.
func (b *frameBuffer) received(n int) {
	b.w += n
	b.total += int64(n)
	b.filled = b.w == len(b.buf)
	if b.watchdog.Progress(n); b.filled {
		b.watchdog.Stop()
	}
}

// shrink gives an idle connection a small buffer. A frame that has begun to
// arrive keeps what it has.
func (b *frameBuffer) shrink() {
	switch {
	case b.large != nil:
		b.own = make([]byte, readStart)
	case b.r == b.w:
		b.buf, b.r, b.w, b.filled = make([]byte, readStart), 0, 0, false
	default:
		return
	}
	b.spare.Release()
}

// next returns the next whole frame without its length word, nil when more bytes
// are needed. The frame is valid until prepare. What can be judged from the first
// eight bytes is judged as soon as they are there.
func (b *frameBuffer) next() ([]byte, error) {
	have := b.buf[b.r:b.w]
	if len(have) < 4 {
		return nil, nil
	}
	length := int(int32(binary.BigEndian.Uint32(have)))
	if length < 0 || length > b.max-4 {
		return nil, b.misfit(have, length)
	}
	if length < 4 {
		return nil, &frameError{fmt.Sprintf("frame length %d, needs 4 at least", length)}
	}
	if len(have) < 8 {
		return nil, nil
	}
	mark := binary.BigEndian.Uint32(have[4:])
	if kind := mark >> 24; kind > 1 {
		return nil, &frameError{fmt.Sprintf("unknown header coding %d", kind)}
	}
	if header := int(mark & 0xFFFFFF); header > length-4 {
		return nil, &frameError{fmt.Sprintf("header of %d bytes in a frame of %d", header, length)}
	}
	if len(have) < 4+length {
		return nil, nil
	}
	b.r += 4 + length
	return have[4 : 4+length : 4+length], nil
}

// misfit names what arrived instead of a frame length.
func (b *frameBuffer) misfit(have []byte, length int) error {
	if int64(b.w) == b.total && b.r == 0 { // the peer's first words
		if what := sniff(have); what != "" {
			return &frameError{what}
		}
	}
	return &frameError{fmt.Sprintf("frame length %d, limit %d", length, b.max-4)}
}

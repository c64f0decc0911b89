package membudget

import (
	"math/bits"
	"sync"
	"weak"
)

// A Buffer is reusable memory for the holder of a lease.
type Buffer struct {
	Bytes []byte // has old content; the holder must not replace it
	self  weak.Pointer[Buffer]
}

// A bufferCache keeps returned buffers by size. It refers to them weakly: they are outside the
// budget, so the next garbage collection must be able to free them.
type bufferCache struct {
	mu   sync.Mutex
	free map[int][]weak.Pointer[Buffer]
}

// BufferSize returns the length of the buffer that Budget.Buffer returns for size bytes. It is at
// most an eighth more.
func BufferSize(size int) int {
	step := 1 << max(bits.Len(uint(size))-4, 0)
	return (size + step - 1) &^ (step - 1)
}

// Buffer returns a buffer of BufferSize(size) bytes. The caller accounts for it with a lease.
func (b *Budget) Buffer(size int) *Buffer {
	size = BufferSize(size)
	if b != nil {
		if buf := b.buffers.take(size); buf != nil {
			return buf
		}
	}
	buf := new(Buffer)
	Allocate(size, func() { buf.Bytes = make([]byte, size) })
	buf.self = weak.Make(buf)
	return buf
}

// Recycle offers buf, which may be nil, for reuse. Nothing may refer to its bytes afterwards.
func (b *Budget) Recycle(buf *Buffer) {
	if b == nil || buf == nil {
		return
	}
	c := &b.buffers
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.free == nil {
		c.free = map[int][]weak.Pointer[Buffer]{}
	}
	c.free[len(buf.Bytes)] = append(c.free[len(buf.Bytes)], buf.self)
}

func (c *bufferCache) take(size int) (buf *Buffer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	free := c.free[size]
	if len(free) == 0 {
		return nil
	}
	for len(free) > 0 && buf == nil {
		buf, free = free[len(free)-1].Value(), free[:len(free)-1]
	}
	c.free[size] = free
	return buf
}

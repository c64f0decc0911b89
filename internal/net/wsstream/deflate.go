package wsstream

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/flate"
)

// A compressed stream is a series of blocks:
//
//	uvarint(2*length)    plain bytes, which never enter the compression context
//	uvarint(2*length+1)  DEFLATE up to a sync flush, without its last four bytes
//
// Window bounds both the content of a compressed block, and how far it refers back into that of earlier ones.
const Window = 8 << 10

const (
	maxDeflated = 2 * Window
	syncMarker  = "\x00\x00\xff\xff"
	finalBlock  = "\x01\x00\x00\xff\xff"
)

// ErrBlock is the error of a compressed block that an Inflater rejects.
var ErrBlock = errors.New("a compressed block is damaged, too large, or precedes the login")

// An encoder takes about 1 MB, so all streams share a few. A stream that finds its own context still there, as is
// usual at an edge, need not load its history again.
type encoder struct {
	sync.Mutex
	owner uint64 // a Deflater's id
	flate *flate.Writer
	out   bytes.Buffer
}

var (
	encoders  [4]encoder
	deflaters atomic.Uint64
)

// A Deflater makes the compressed blocks of one stream.
type Deflater struct {
	Keep    int // bytes of history, at most Window
	id      uint64
	history []byte
}

// Append appends a compressed block with p, which has at most Window bytes.
func (d *Deflater) Append(dst, p []byte) []byte {
	if d.id == 0 {
		d.id = deflaters.Add(1)
	}
	e := &encoders[d.id%uint64(len(encoders))]
	e.Lock()
	defer e.Unlock()
	if e.flate == nil {
		e.flate, _ = flate.NewWriterWindow(&e.out, Window) // the size is valid
	}
	if e.owner != d.id {
		e.owner = d.id
		e.flate.ResetDict(&e.out, d.history)
	}
	e.out.Reset()
	_, _ = e.flate.Write(p) // a Buffer does not fail
	_ = e.flate.Flush()
	d.history = slide(d.history, p, d.Keep)
	block := e.out.Bytes()[:e.out.Len()-len(syncMarker)]
	return append(binary.AppendUvarint(dst, 2*uint64(len(block))+1), block...)
}

// AppendPlain appends a plain block with p.
func AppendPlain(dst, p []byte) []byte {
	return append(binary.AppendUvarint(dst, 2*uint64(len(p))), p...)
}

// slide appends p to history, and keeps the last size bytes.
func slide(history, p []byte, size int) []byte {
	if history == nil {
		history = make([]byte, 0, size)
	}
	p = p[max(len(p)-size, 0):]
	kept := copy(history, history[max(len(history)+len(p)-size, 0):])
	return append(history[:kept], p...)
}

// An Inflater reads the content of a stream's blocks. It takes Window bytes from the first compressed one on.
// Each error is permanent.
type Inflater struct {
	From  *bufio.Reader
	Admit func() bool // is asked before each compressed block

	history []byte
	packed  []byte // takes the place of history; see Pack
	unread  []byte // the end of history
	plain   uint64 // bytes left of a plain block
	err     error
}

// Read goes on while further blocks have begun to arrive, so that bytes that were written together stay together.
func (f *Inflater) Read(p []byte) (n int, err error) {
	for f.err == nil && n < len(p) && (n == 0 || len(f.unread)+f.From.Buffered() > 0) {
		var more int
		switch {
		case len(f.unread) > 0:
			more = copy(p[n:], f.unread)
			f.unread = f.unread[more:]
		case f.plain > 0:
			more, f.err = f.From.Read(p[n:][:min(uint64(len(p)-n), f.plain)])
			f.plain -= uint64(more)
		default:
			f.err = f.nextBlock()
		}
		n += more
	}
	return n, f.err
}

func (f *Inflater) nextBlock() error {
	prefix, err := binary.ReadUvarint(f.From)
	length := prefix / 2
	if err != nil || prefix%2 == 0 {
		f.plain = length
		return err
	}
	if length > maxDeflated || !f.Admit() {
		return ErrBlock
	}
	block := make([]byte, length, int(length)+len(syncMarker+finalBlock))
	if _, err := io.ReadFull(f.From, block); err != nil {
		return err
	}
	f.unpack()
	d := decoders.Get().(*decoder) // only now, so that a slow peer holds none
	defer decoders.Put(d)
	_ = d.flate.(flate.Resetter).Reset(bytes.NewReader(append(block, syncMarker+finalBlock...)), f.history) // never fails
	d.out.Reset()
	if n, err := d.out.ReadFrom(io.LimitReader(d.flate, Window+1)); err != nil || n > Window {
		return ErrBlock
	}
	f.history = slide(f.history, d.out.Bytes(), Window)
	f.unread = f.history[len(f.history)-d.out.Len():]
	return nil
}

type decoder struct {
	flate io.Reader
	out   bytes.Buffer
}

var decoders = sync.Pool{New: func() any { return &decoder{flate: flate.NewReader(nil)} }}

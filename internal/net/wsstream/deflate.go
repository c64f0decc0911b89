package wsstream

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/flate"
)

// A compressed stream is a series of blocks:
//
//	uvarint(3*length)    plain bytes, which never enter the compression context
//	uvarint(3*length+1)  DEFLATE up to a sync flush, without its last four bytes
//	uvarint(3*length+2)  the output of a deltaCoder
//
// Window bounds both the content of a compressed block, and how far it refers back into that of earlier ones.
const Window = 8 << 10

const (
	maxDeflated = 2 * Window
	syncMarker  = "\x00\x00\xff\xff"
	finalBlock  = "\x01\x00\x00\xff\xff"
)

// The kinds of block.
const (
	plainBlock = iota
	deflateBlock
	deltaBlock
	kinds // the factor of the length in a block's prefix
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
	stale   bool // a delta block has bypassed the context of its encoder
	history []byte
	delta   *deltaEncoder // nil until a delta block is tried
}

// Append appends a DEFLATE block with p, which has at most Window bytes.
func (d *Deflater) Append(dst, p []byte) []byte {
	dst = d.deflate(dst, d.history, p)
	d.history = slide(d.history, p, d.Keep)
	return dst
}

// AppendSimilar is Append for content that probably has the layout of an earlier block. If it does, the block is a
// delta block, and the stream takes 1.4 KB more at each end from then on.
func (d *Deflater) AppendSimilar(dst, p []byte) []byte {
	if len(p) == 0 || len(p) > min(maxDelta, d.Keep/2) {
		return d.Append(dst, p)
	}
	if d.delta == nil {
		d.delta = new(deltaEncoder)
	}
	if d.delta.skip > 0 {
		d.delta.skip--
		return d.Append(dst, p)
	}
	d.history = slide(d.history, p, d.Keep)
	start := len(dst)
	dst, ok := d.delta.encode(dst, d.history, p)
	if !ok {
		return d.deflate(dst[:start], d.history[:len(d.history)-len(p)], p)
	}
	d.stale = true
	var prefix [binary.MaxVarintLen16]byte
	return slices.Insert(dst, start, appendPrefix(prefix[:0], deltaBlock, len(dst)-start)...)
}

// deflate appends a DEFLATE block with p, which follows history.
func (d *Deflater) deflate(dst, history, p []byte) []byte {
	if d.delta != nil {
		d.delta.addBlock(len(p))
	}
	if d.id == 0 {
		d.id = deflaters.Add(1)
	}
	e := &encoders[d.id%uint64(len(encoders))]
	e.Lock()
	defer e.Unlock()
	if e.flate == nil {
		e.flate, _ = flate.NewWriterWindow(&e.out, Window) // the size is valid
	}
	if e.owner != d.id || d.stale {
		e.owner, d.stale = d.id, false
		e.flate.ResetDict(&e.out, history)
	}
	e.out.Reset()
	_, _ = e.flate.Write(p) // a Buffer does not fail
	_ = e.flate.Flush()
	block := e.out.Bytes()[:e.out.Len()-len(syncMarker)]
	return append(appendPrefix(dst, deflateBlock, len(block)), block...)
}

// AppendPlain appends a plain block with p.
func (d *Deflater) AppendPlain(dst, p []byte) []byte {
	return append(appendPrefix(dst, plainBlock, len(p)), p...)
}

func appendPrefix(dst []byte, kind uint64, length int) []byte {
	return binary.AppendUvarint(dst, kinds*uint64(length)+kind)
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

	model   *deltaModel // nil until the first of them
	last    int         // bytes in the last compressed block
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
	length, kind := prefix/kinds, prefix%kinds
	if err != nil || kind == plainBlock {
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
	if kind == deltaBlock {
		return f.decodeDelta(block)
	}
	d := decoders.Get().(*decoder) // only now, so that a slow peer holds none
	defer decoders.Put(d)
	_ = d.flate.(flate.Resetter).Reset(bytes.NewReader(append(block, syncMarker+finalBlock...)), f.history) // never fails
	d.out.Reset()
	if n, err := d.out.ReadFrom(io.LimitReader(d.flate, Window+1)); err != nil || n > Window {
		return ErrBlock
	}
	f.history = slide(f.history, d.out.Bytes(), Window)
	f.last, f.unread = d.out.Len(), f.history[len(f.history)-d.out.Len():]
	return nil
}

// blank is the content of a delta block before it is decoded.
var blank [maxDelta]byte

func (f *Inflater) decodeDelta(block []byte) error {
	if f.model == nil {
		f.model = new(deltaModel)
	}
	c := deltaCoder{rangeCoder: newRangeDecoder(block), deltaModel: f.model}
	f.last = c.codeStart(f.last, 0, false)
	if f.last == 0 || f.last > maxDelta {
		return ErrBlock
	}
	f.history = slide(f.history, blank[:f.last], Window)
	c.text = f.history
	if !c.codeContent(len(c.text) - f.last) {
		return ErrBlock
	}
	f.unread = c.text[len(c.text)-f.last:]
	return nil
}

type decoder struct {
	flate io.Reader
	out   bytes.Buffer
}

var decoders = sync.Pool{New: func() any { return &decoder{flate: flate.NewReader(nil)} }}

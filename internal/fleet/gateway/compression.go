package gateway

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"sync"

	"github.com/sluicemq/sluice/internal/net/wsstream"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
)

// gatewayHistory is the bytes that a gateway keeps of what it has sent. Most responses are short and alike.
const gatewayHistory = 1 << 10

// compress puts the tunnel's stream into blocks. Until the login they are all plain, which takes no memory.
func (t *tunnel) compress() {
	loggedIn := func() bool { return !t.login.Pending() }
	t.inflater = newInflater(t.fromEdge, loggedIn)
	t.fromEdge = t.inflater
	t.toEdge = &compressor{to: t.toEdge, enabled: loggedIn, deflater: wsstream.Deflater{Keep: gatewayHistory}}
}

func newInflater(from io.Reader, admit func() bool) *wsstream.Inflater {
	return &wsstream.Inflater{From: bufio.NewReaderSize(from, socketBuffer), Admit: admit}
}

// A compressor turns each Write of frames into one Write of blocks. It compresses only frames that are small, and
// whole within the Write.
type compressor struct {
	to       io.Writer
	enabled  func() bool
	deflater wsstream.Deflater
	length   []byte // the beginning of a frame's length word
	rest     int    // bytes left of a frame that passes uncompressed
}

func (c *compressor) Write(p []byte) (int, error) {
	b := blockBuffers.Get().(*blockBuffer)
	defer blockBuffers.Put(b)
	b.deflater, b.out, b.in = &c.deflater, b.out[:0], p
	for b.run < len(b.in) {
		next := b.in[b.run:]
		switch size := frameSize(next); {
		case c.rest > 0:
			n := min(c.rest, len(next))
			b.add(n, plain)
			c.rest -= n
		case len(c.length) == 0 && size > 0 && c.enabled():
			b.addFrame(next[:size])
		default:
			b.add(1, plain)
			c.length = append(c.length, next[0])
			if len(c.length) == 4 {
				c.rest, c.length = int(binary.BigEndian.Uint32(c.length)), c.length[:0]
			}
		}
	}
	b.endBlock()
	if _, err := c.to.Write(b.out); err != nil {
		return 0, err
	}
	return len(p), nil
}

// frameSize returns the bytes of the first frame of p, or 0 if it is incomplete or too large for a block.
func frameSize(p []byte) int {
	if len(p) < 4 || binary.BigEndian.Uint32(p) > uint32(min(len(p), wsstream.Window)-4) {
		return 0
	}
	return 4 + int(binary.BigEndian.Uint32(p))
}

// A blockBuffer collects the blocks of one Write.
type blockBuffer struct {
	deflater *wsstream.Deflater
	in, out  []byte
	run      int    // leading bytes of in that belong to the next block
	coding   coding // of that block
	frame    protocol.Command
}

// A coding says how the bytes of a frame are sent.
type coding uint8

const (
	plain coding = iota
	deflated
	similar // in a block of their own, which is a delta block if that pays
)

var blockBuffers = sync.Pool{New: func() any { return new(blockBuffer) }}

// addFrame keeps credentials out of the context, where the size of a chosen payload would reveal them. They can be
// in a signature's fields, and in requests that are not a client's. A compressed batch stays out too.
func (b *blockBuffer) addFrame(frame []byte) {
	if b.frame.Decode(frame[4:]) != nil || !b.frame.IsResponse() && !mayPass(b.frame.RequestCode()) {
		b.add(len(frame), plain)
		return
	}
	header := frame[:len(frame)-len(b.frame.Body)]
	public := header
	for _, field := range [...]string{signature.AccessKey, signature.SecurityToken, signature.Signature} {
		public, _, _ = bytes.Cut(public, []byte(field))
	}
	c := b.codingOfFrame()
	b.add(len(public), c)
	b.add(len(header)-len(public), plain)
	if _, compressed := b.frame.Fields.Get("compression"); compressed {
		c = plain
	}
	b.add(len(b.frame.Body), c)
	if b.coding == similar {
		b.endBlock()
	}
}

// codingOfFrame tries delta blocks only for forwarded messages and their acknowledgements, so that an edge's other
// tunnels need no memory for them.
func (b *blockBuffer) codingOfFrame() coding {
	_, acknowledges := b.frame.Fields.Get("landed")
	if acknowledges || !b.frame.IsResponse() && b.frame.RequestCode() == protocol.LandMessages {
		return similar
	}
	return deflated
}

// add takes the next n bytes of the input.
func (b *blockBuffer) add(n int, c coding) {
	if n > 0 && (c != b.coding || c != plain && b.run+n > wsstream.Window) {
		b.endBlock()
		b.coding = c
	}
	b.run += n
}

func (b *blockBuffer) endBlock() {
	switch content := b.in[:b.run]; {
	case b.run == 0:
	case b.coding == similar:
		b.out = b.deflater.AppendSimilar(b.out, content)
	case b.coding == deflated:
		b.out = b.deflater.Append(b.out, content)
	default:
		b.out = b.deflater.AppendPlain(b.out, content)
	}
	b.in, b.run = b.in[b.run:], 0
}

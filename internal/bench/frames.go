package bench

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/sluicemq/sluice/protocol"
)

const (
	bufferBytes   = 256 << 10 // of a connection, in each direction
	maxFrameBytes = 16 << 20
	lengthBytes   = 4 // the frame's length, which does not count itself
	prefixBytes   = 8 // that length, then the header's coding and length
)

// A frameReader reads remoting frames.
type frameReader struct {
	in      *bufio.Reader
	frame   []byte
	command protocol.Command
}

func newFrameReader(r io.Reader) *frameReader {
	return &frameReader{in: bufio.NewReaderSize(r, bufferBytes)}
}

// peekSizes returns where the next frame's header and body end.
func (r *frameReader) peekSizes() (headerEnd, frameEnd int, err error) {
	prefix, err := r.in.Peek(prefixBytes)
	if err != nil {
		return 0, 0, err
	}
	length := binary.BigEndian.Uint32(prefix)
	headerEnd = prefixBytes + int(binary.BigEndian.Uint32(prefix[lengthBytes:])&0xFFFFFF)
	if length > maxFrameBytes || headerEnd > min(lengthBytes+int(length), bufferBytes) {
		return 0, 0, fmt.Errorf("not a RocketMQ remoting frame: it starts with %q", prefix)
	}
	return headerEnd, lengthBytes + int(length), nil
}

// read decodes the next frame. The command is valid until the reader is used again.
func (r *frameReader) read() (*protocol.Command, error) {
	_, size, err := r.peekSizes()
	if err != nil {
		return nil, err
	}
	if size <= bufferBytes { // decoded in place
		frame, err := r.in.Peek(size)
		if err == nil {
			_, err = r.in.Discard(size)
		}
		if err != nil {
			return nil, err
		}
		return &r.command, r.command.Decode(frame[lengthBytes:])
	}
	r.frame = slices.Grow(r.frame[:0], size)[:size]
	if _, err := io.ReadFull(r.in, r.frame); err != nil {
		return nil, err
	}
	return &r.command, r.command.Decode(r.frame[lengthBytes:])
}

// An envelope is the part of a frame that matches a response to its request.
type envelope struct {
	code, flag, opaque int32
	coding             protocol.Coding
	remark             string // of an unsuccessful response
}

func (e envelope) isResponse() bool { return e.flag&protocol.FlagResponse != 0 }

// skim returns the envelope of the next frame and discards the rest. It avoids decoding a JSON header
// where it can, because that is a large part of what a send costs a real server.
func (r *frameReader) skim() (envelope, error) {
	headerEnd, frameEnd, err := r.peekSizes()
	if err != nil {
		return envelope{}, err
	}
	head, err := r.in.Peek(headerEnd)
	if err != nil {
		return envelope{}, err
	}
	header := head[prefixBytes:]
	e := envelope{
		code: scanNumber(header, `"code":`), flag: scanNumber(header, `"flag":`), opaque: scanNumber(header, `"opaque":`),
		coding: protocol.Coding(head[lengthBytes]),
	}
	if e.coding != protocol.JSON || min(e.code, e.flag, e.opaque) < 0 || e.isResponse() && e.code != int32(protocol.Success) {
		c := &r.command
		if err := c.Decode(head[lengthBytes:]); err != nil {
			return envelope{}, err
		}
		e = envelope{c.Code, c.Flag, c.Opaque, c.Coding, c.Remark}
	}
	_, err = r.in.Discard(frameEnd)
	return e, err
}

// scanNumber returns the number of one to nine digits that directly follows the first key in a JSON
// header, or -1. An ext field of the same name gives -1, as its value is a string.
func scanNumber(header []byte, key string) int32 {
	// Quotes are too frequent to be a good first byte for the search.
	at := bytes.Index(header, []byte(key[1:]))
	if at < 1 || header[at-1] != '"' {
		return -1
	}
	var n int32
	for i, c := range header[at-1+len(key):] {
		switch {
		case '0' <= c && c <= '9' && i < 9:
			n = n*10 + int32(c-'0')
		case (c == ',' || c == '}') && i > 0:
			return n
		default:
			return -1
		}
	}
	return -1
}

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

// next returns the next frame, and where its header ends. The frame is valid until the reader is used again.
func (r *frameReader) next() (frame []byte, headerEnd int, err error) {
	headerEnd, size, err := r.peekSizes()
	if err != nil {
		return nil, 0, err
	}
	if size > bufferBytes {
		r.frame = slices.Grow(r.frame[:0], size)[:size]
		_, err = io.ReadFull(r.in, r.frame)
		return r.frame, headerEnd, err
	}
	if frame, err = r.in.Peek(size); err == nil {
		_, err = r.in.Discard(size)
	}
	return frame, headerEnd, err
}

// read decodes the next frame. The command is valid until the reader is used again.
func (r *frameReader) read() (*protocol.Command, error) {
	frame, _, err := r.next()
	if err != nil {
		return nil, err
	}
	return &r.command, r.command.Decode(frame[lengthBytes:])
}

// An envelope is the part of a frame that matches a response to its request.
type envelope struct {
	code, flag, opaque int32
	coding             protocol.Coding
	remark             string // of an unsuccessful response
}

func (e envelope) isResponse() bool { return e.flag&protocol.FlagResponse != 0 }

func (e envelope) wantsResponse() bool {
	return e.flag&(protocol.FlagResponse|protocol.FlagOneWay) == 0
}

func (e envelope) beginResponse(dst []byte, code protocol.ResponseCode, remark string) protocol.FrameWriter {
	return protocol.BeginFrame(dst, e.coding, int32(code), protocol.FlagResponse, e.opaque, remark)
}

// skim returns the envelope of the next frame and discards the rest.
func (r *frameReader) skim() (envelope, error) {
	headerEnd, frameEnd, err := r.peekSizes()
	if err != nil {
		return envelope{}, err
	}
	head, err := r.in.Peek(headerEnd)
	if err != nil {
		return envelope{}, err
	}
	e, err := scanEnvelope(head, &r.command)
	if err == nil {
		_, err = r.in.Discard(frameEnd)
	}
	return e, err
}

// scanEnvelope reads a frame up to its body. It avoids decoding a JSON header into c where it can, because
// that is a large part of what a send costs a real server.
func scanEnvelope(head []byte, c *protocol.Command) (envelope, error) {
	code, rest := scanNumber(head[prefixBytes:], `"code":`)
	flag, rest := scanNumber(rest, `"flag":`)
	opaque, _ := scanNumber(rest, `"opaque":`)
	e := envelope{code: code, flag: flag, opaque: opaque, coding: protocol.Coding(head[lengthBytes])}
	if e.coding != protocol.JSON || min(e.code, e.flag, e.opaque) < 0 || e.isResponse() && e.code != int32(protocol.Success) {
		if err := c.Decode(head[lengthBytes:]); err != nil {
			return envelope{}, err
		}
		e = envelope{c.Code, c.Flag, c.Opaque, c.Coding, c.Remark}
	}
	return e, nil
}

// scanNumber returns the number of one to nine digits that directly follows the first key in a JSON
// header, or -1, and the header after it. An ext field of the same name gives -1, as its value is a string.
func scanNumber(header []byte, key string) (n int32, rest []byte) {
	at := 1 // the key is often the next one
	if len(header) <= len(key) || string(header[1:1+len(key)]) != key {
		// Quotes are too frequent to be a good first byte for the search.
		if at = bytes.Index(header, []byte(key[1:])) - 1; at < 0 || header[at] != '"' {
			return -1, nil
		}
	}
	rest = header[at+len(key):]
	for i, c := range rest {
		switch {
		case '0' <= c && c <= '9' && i < 9:
			n = n*10 + int32(c-'0')
		case (c == ',' || c == '}') && i > 0:
			return n, rest[i:]
		default:
			return -1, nil
		}
	}
	return -1, nil
}

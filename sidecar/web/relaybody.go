package web

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file makes the body of a relayed request fit into a message.

const (
	// maxRestored is the most that sidecars of every release decompress for an upstream.
	maxRestored      = 64 << 20
	compressorMemory = 1280 << 10
)

// A storedForm says what the relay has done to a body.
type storedForm uint8

const (
	unchanged storedForm = iota
	inZlib               // the server gets the original
	inGzip               // the server gets gzip, because the original would take too much memory
)

// A relayedBody is valid until its submission's body is released.
type relayedBody struct {
	stored []byte
	form   storedForm
	size   int    // of the original
	crc    uint32 // of the original, if it is compressed
}

// open returns a reader of the original.
func (c *relayedBody) open() io.Reader {
	var in io.Reader = bytes.NewReader(c.stored)
	switch c.form { // this file has written the headers, so they are valid
	case inZlib:
		in, _ = zlib.NewReader(in)
	case inGzip:
		in, _ = gzip.NewReader(in)
	}
	return in
}

// isForm reports whether the original looks like a form. Of a compressed one, it reads only the start.
func (c *relayedBody) isForm() bool {
	if c.form == unchanged {
		return formBody.Match(c.stored)
	}
	start, _ := io.ReadAll(io.LimitReader(c.open(), 4<<10)) // it is in memory
	return formBody.Match(start)
}

// receiveRelayed reads the body, and compresses it if it is too large for a message.
func (p *submission) receiveRelayed(api *httpapi.API) (*relayedBody, error) {
	limit, advice := int64(httpapi.MaxRequest), "make the shipper's batches smaller"
	if p.o.MaxBody < defaultMaxBody {
		limit, advice = p.o.MaxBody, advice+", or raise sidecar.inputs.http.max_body"
	}
	c, err := p.body.readToFit(p.w, p.r, limit, p.o.MaxMessage)
	if err != nil {
		p.w.Header().Set("Connection", "close") // the rest of the body is not waited for
	}
	switch {
	case errors.As(err, new(*http.MaxBytesError)):
		return nil, tooLarge(fmt.Sprintf("the request body is over the limit of %d bytes; %s", limit, advice))
	case errors.Is(err, io.ErrShortBuffer):
		return nil, tooLarge(fmt.Sprintf("the request body is over the limit of %d bytes even when it is compressed; "+
			"make the shipper's batches smaller, or raise sidecar.max_message, and max_message at any core or sidecar on the way", p.o.MaxMessage))
	case err != nil:
		return nil, readError(err)
	case c.form == unchanged, c.size <= maxRestored && p.o.Budget.CheckRequest(c.size) == nil:
		return c, nil
	case api == httpapi.Other, contentEncodings(p.r) != nil:
		return nil, tooLarge(fmt.Sprintf("the request body of %d bytes is too large to replay, and its server may not accept gzip; "+
			"make the shipper's batches smaller, or turn on its compression", c.size))
	}
	c.stored, c.form = httpprops.ZlibToGzip(c.stored, c.crc, c.size), inGzip
	return c, nil
}

// readToFit reads a body of up to limit bytes into at most fit bytes, or returns io.ErrShortBuffer.
func (b *body) readToFit(w http.ResponseWriter, r *http.Request, limit int64, fit int) (*relayedBody, error) {
	if r.ContentLength > limit {
		return nil, &http.MaxBytesError{Limit: limit}
	}
	in := http.MaxBytesReader(w, r.Body, limit)
	if r.ContentLength <= int64(fit) { // or unknown
		start := *r
		start.Body = io.NopCloser(io.LimitReader(in, int64(fit)+1))
		text, err := b.read(w, &start, int64(fit)+1)
		if err != nil || len(text) <= fit {
			return &relayedBody{stored: text, size: len(text)}, err
		}
	}
	err := growTo(r.Context(), &b.input, b.input.Size()+membudget.BufferSize(fit)+compressorMemory)
	if err != nil {
		return nil, err
	}
	return b.compress(http.NewResponseController(w), in, fit)
}

// compress compresses the text, and then the rest of the body while that arrives. The caller has leased the memory.
func (b *body) compress(control *http.ResponseController, rest io.ReadCloser, fit int) (*relayedBody, error) {
	buffer := b.budget.Buffer(fit)
	out := &boundedWriter{written: buffer.Bytes[:0], limit: fit - httpprops.GzipGrowth}
	compressor, crc := zlib.NewWriter(out), crc32.NewIEEE()
	both := io.MultiWriter(compressor, crc)
	size, err := both.Write(b.text)
	b.budget.Recycle(b.buffer)
	b.buffer, b.text = buffer, nil
	b.spare.Release()
	b.input.Shrink(len(buffer.Bytes) + compressorMemory)
	if err != nil {
		return nil, err
	}
	_ = control.SetReadDeadline(time.Now().Add(patience)) // waits for memory do not count
	watchdog := b.watch(control)
	more, err := io.Copy(both, watchdog.Reader(&unhurriedReader{ReadCloser: rest, control: control, evicted: &b.evicted}))
	watchdog.Stop()
	if b.evicted.Load() {
		return nil, errTooSlow
	}
	if err != nil {
		return nil, err
	}
	err = compressor.Close()
	b.input.Shrink(len(buffer.Bytes))
	return &relayedBody{stored: out.written, form: inZlib, size: size + int(more), crc: crc.Sum32()}, err
}

// A boundedWriter fails with io.ErrShortBuffer beyond its limit.
type boundedWriter struct {
	written []byte
	limit   int
}

func (w *boundedWriter) Write(p []byte) (int, error) {
	if len(w.written)+len(p) > w.limit {
		return 0, io.ErrShortBuffer
	}
	w.written = append(w.written, p...)
	return len(p), nil
}

// messageOf returns the message of the relayed request.
func (p *submission) messageOf(c *relayedBody) ingest.Message {
	m, encodings := p.format.attributes, contentEncodings(p.r)
	m.Body = c.stored
	if c.form == unchanged {
		p.identify(c.stored)
	} else {
		p.identify(fmt.Appendf(nil, "%d %d", c.size, c.crc)) // a repeat may be compressed differently
	}
	switch c.form {
	case inZlib:
		m.SysFlag = message.Compressed | message.CompressionZlib
		m.Properties = append(m.Properties, ingest.Property{Name: httpprops.RelayCompression, Value: httpprops.InZlib})
	case inGzip:
		encodings = []string{"gzip"}
	}
	p.describe(&m, encodings, strings.HasPrefix(p.r.Header.Get("Content-Type"), typeForm) && c.isForm())
	p.mark(&m)
	return m
}

package gateway

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/net/prelogin"
	"github.com/sluicemq/sluice/internal/net/wsstream"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// Bodies pass through in pieces of copyBuffer bytes. Only headers are held whole.
	copyBuffer = 32 << 10
	// A header of more than smallHeader bytes takes a share of sharedHeaders, for at most largeHeaderTimeout.
	smallHeader        = 4 << 10
	maxHeader          = 512 << 10
	sharedHeaders      = 4 << 20
	largeHeaderTimeout = 2 * time.Minute

	// writeTimeout closes a tunnel whose edge or server does not accept one piece.
	writeTimeout = 5 * time.Minute
	// linger is how long one direction may go on after the other has ended, to deliver the last frames.
	linger = 5 * time.Second
)

// keepAlive finds vanished edges. Go's default of 15 s would cost an idle edge megabytes a day.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Minute, Interval: time.Minute, Count: 5}

var errMalformed = errors.New("malformed frame from the edge")

// A tunnel passes frames between an edge and a server.
type tunnel struct {
	gateway  *Server
	edge     wsstream.Stream
	wsBuffer *bufio.Reader // of edge
	socket   net.Conn      // of edge
	visitor  httpguard.Visitor
	server   net.Conn
	login    *prelogin.Entry

	ctx    context.Context // ends with the tunnel
	cancel context.CancelFunc
	ending atomic.Pointer[time.Timer] // runs once one direction has ended

	inflater *wsstream.Inflater
	fromEdge io.Reader
	toServer io.Writer
	toEdge   io.Writer
	sending  longlock.Mutex // held while a frame is written to the edge
}

// start passes on frames in the background, until either connection or t.ctx ends. It then leaves the gateway.
// Goroutines do not outlast their bursts, because their stacks would keep the size that a burst needs.
func (t *tunnel) start(ws *websocket.Conn) {
	t.edge, t.socket = wsstream.Stream{WS: ws, Counts: &t.gateway.bytes}, socketOf(ws)
	t.fromEdge, t.toEdge = &t.edge, timedWriter{&t.edge, ws.SetWriteDeadline}
	t.toServer = timedWriter{t.server, t.server.SetWriteDeadline}
	t.compress()
	if tcp, ok := t.visitor.Conn.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(keepAlive) // fails if the peer has gone, which the first read reports
	}
	t.login.OnEvict(t.cancel)
	context.AfterFunc(t.ctx, t.close)
	go t.send()
	go t.passRequests()
}

// endDirection closes the tunnel at its second call, or linger after the first.
func (t *tunnel) endDirection() {
	timer := time.AfterFunc(linger, t.cancel)
	first := t.ending.Swap(timer)
	if first == nil {
		return
	}
	first.Stop()
	timer.Stop()
	t.cancel()
	t.close()
	t.login.Leave()
	t.gateway.leave()
}

func (t *tunnel) close() {
	_ = t.socket.Close()
	_ = t.server.Close()
}

// send passes the server's frames to the edge. It returns when either connection has ended, or another goroutine takes over.
func (t *tunnel) send() {
	in := getReader(&serverReaders, t.server)
	defer putReader(&serverReaders, in)
	pipe, _ := t.server.(*pipeEnd)
	for {
		if pipe != nil && in.Buffered() == 0 && pipe.ResumeWhenReadable(t.send) {
			return
		}
		_, err := in.Peek(4)
		if err != nil || t.sendBurst(in) != nil {
			break
		}
		if pipe == nil && in.Buffered() == 0 && t.gateway.crowded.Load() {
			go t.send()
			return
		}
	}
	defer t.endDirection()
	_ = t.edge.WS.WriteControl(websocket.CloseMessage, websocket.FormatCloseMessage(websocket.CloseNormalClosure, ""), time.Now().Add(linger))
}

// sendBurst passes on the frames that have begun to arrive, in as few messages as possible.
func (t *tunnel) sendBurst(in *bufio.Reader) error {
	t.sending.Lock()
	defer t.sending.Unlock()
	out := getWriter(t.toEdge, false)
	defer putWriter(out)
	for in.Buffered() >= 4 {
		if t.login.Pending() && provesLogin(in) {
			t.login.Leave()
		}
		length, _ := in.Peek(4)
		if err := copyBytes(out, in, 4+int64(binary.BigEndian.Uint32(length))); err != nil {
			return errors.Join(err, out.Flush())
		}
	}
	return out.Flush()
}

// receive has a parked tunnel wait for its edge with a small stack, and then passes the frames to the server.
func (t *tunnel) receive() {
	t.visitor.AwaitInput()
	t.passRequests()
}

// passRequests returns when either connection has ended, or when the tunnel is parked and another goroutine takes over.
func (t *tunnel) passRequests() {
	err := t.receiveAll(t.ctx)
	if err == nil {
		go t.receive()
		return
	}
	defer t.endDirection()
	if errors.Is(err, errMalformed) || errors.Is(err, wsstream.ErrBlock) {
		t.close()
		if t.gateway.warnings.Allow() {
			t.gateway.o.Logger.Warn("tunnel closed", "from", t.visitor.Addr, "reason", err)
		}
		return
	}
	// Closing a socket with unread bytes resets the connection, which could discard its last frames.
	defer time.AfterFunc(linger, t.cancel).Stop()
	if server, ok := t.server.(interface{ CloseWrite() error }); !ok || server.CloseWrite() != nil {
		_ = t.server.Close()
	}
	_, _ = io.Copy(io.Discard, &t.edge)
}

// receiveAll passes the edge's frames to the server. It returns nil if it has parked the tunnel.
func (t *tunnel) receiveAll(ctx context.Context) error {
	in := getReader(&edgeReaders, t.fromEdge)
	defer putReader(&edgeReaders, in)
	for {
		if _, err := in.Peek(frameStart); err != nil {
			return err
		}
		if err := t.receiveBurst(ctx, in); err != nil {
			return err
		}
		if in.Buffered() == 0 && t.park() {
			return nil
		}
	}
}

// receiveBurst passes on the frames that have begun to arrive.
func (t *tunnel) receiveBurst(ctx context.Context, in *bufio.Reader) (err error) {
	out := getWriter(t.toServer, t.gateway.crowded.Load()) // thousands may wait for the rest of a frame, or for their server
	defer putWriter(out)
	for err == nil && in.Buffered() >= frameStart {
		err = t.receiveFrame(ctx, in, out)
	}
	return errors.Join(err, out.Flush())
}

// frameStart is the bytes with the lengths of a frame and of its header.
const frameStart = 8

func (t *tunnel) receiveFrame(ctx context.Context, in *bufio.Reader, out *bufio.Writer) error {
	start, _ := in.Peek(frameStart)
	length, header := int64(binary.BigEndian.Uint32(start)), int64(binary.BigEndian.Uint32(start[4:])&0xFFFFFF)
	body := length - 4 - header
	if body < 0 || header > maxHeader || length > remoting.DefaultMaxFrame-4 {
		return fmt.Errorf("%w: %d bytes with a header of %d", errMalformed, length, header)
	}
	if int64(in.Buffered()) < 4+length { // earlier frames must not wait for a slow one
		if err := out.Flush(); err != nil {
			return err
		}
	}
	passed, err := t.receiveHeader(ctx, in, out, header, body)
	if err != nil {
		return err
	}
	if !passed {
		_, err = in.Discard(int(body))
		return err
	}
	return copyBytes(out, in, body)
}

// receiveHeader passes on the start and the header of a frame, or denies the request. It encodes the header again,
// so that a server cannot read another request code in it than the gateway has.
func (t *tunnel) receiveHeader(ctx context.Context, in *bufio.Reader, out *bufio.Writer, header, body int64) (passed bool, err error) {
	if header > smallHeader {
		defer time.AfterFunc(largeHeaderTimeout, t.close).Stop()
		ctx, cancel := context.WithTimeout(ctx, largeHeaderTimeout)
		defer cancel()
		memory := t.gateway.headerMemory
		if t.login.Pending() {
			memory = t.gateway.loginHeaders
		}
		if err := memory.Acquire(ctx, header); err != nil {
			return false, err
		}
		defer memory.Release(header)
	}
	frame := make([]byte, frameStart+header)
	if _, err := io.ReadFull(in, frame); err != nil {
		return false, err
	}
	var cmd protocol.Command
	if err := cmd.Decode(frame[4:]); err != nil {
		return false, fmt.Errorf("%w: %.200s", errMalformed, err.Error())
	}
	if !cmd.IsResponse() && !mayPass(cmd.RequestCode()) {
		return false, t.deny(&cmd)
	}
	frame = cmd.AppendTo(out.AvailableBuffer())
	binary.BigEndian.PutUint32(frame, uint32(int64(len(frame))-4+body))
	_, err = out.Write(frame)
	return true, err
}

// mayPass reports whether an edge may send a request.
func mayPass(code protocol.RequestCode) bool {
	switch code {
	case protocol.GetBrokerClusterInfo, protocol.GetBrokerRuntimeInfo, protocol.GetTopicStatsInfo:
		return true // these only read, and a sidecar needs them for Apache's servers
	}
	needs, known := rights.Of(code)
	return known && needs.Asker == rights.Clients
}

// deny responds to a request that may not pass. An unknown one gets the response by which a newer sidecar
// detects an older server.
func (t *tunnel) deny(req *protocol.Command) error {
	t.gateway.denied.Add(1)
	if req.IsOneWay() {
		return nil
	}
	code := protocol.NoPermission
	if _, known := rights.Of(req.RequestCode()); !known {
		code = protocol.RequestCodeNotSupported
	}
	denial := protocol.Errorf(code, "the gateway passes on only requests of producers and consumers, not %v", req.RequestCode())
	t.sending.Lock()
	defer t.sending.Unlock()
	_, err := t.toEdge.Write(remoting.AppendError(nil, req, denial))
	return err
}

// A timedWriter applies writeTimeout to each write.
type timedWriter struct {
	to          io.Writer
	setDeadline func(time.Time) error
}

func (w timedWriter) Write(p []byte) (int, error) {
	if err := w.setDeadline(time.Now().Add(writeTimeout)); err != nil {
		return 0, err
	}
	return w.to.Write(p)
}

// These are the buffers of tunnels that are passing on frames.
var (
	serverReaders = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, readBuffer) }}
	edgeReaders   = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, smallHeader) }}
	writers       = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, copyBuffer) }}
	smallWriters  = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, smallHeader) }}
)

func getReader(pool *sync.Pool, from io.Reader) *bufio.Reader {
	r := pool.Get().(*bufio.Reader)
	r.Reset(from)
	return r
}

func putReader(pool *sync.Pool, r *bufio.Reader) {
	r.Reset(nil)
	pool.Put(r)
}

func getWriter(to io.Writer, small bool) *bufio.Writer {
	pool := &writers
	if small {
		pool = &smallWriters
	}
	w := pool.Get().(*bufio.Writer)
	w.Reset(to)
	return w
}

func putWriter(w *bufio.Writer) {
	w.Reset(nil)
	if w.Size() == copyBuffer {
		writers.Put(w)
	} else {
		smallWriters.Put(w)
	}
}

// copyBytes copies exactly n bytes, straight into the buffer of out.
func copyBytes(out *bufio.Writer, in io.Reader, n int64) error {
	copied, err := out.ReadFrom(io.LimitReader(in, n))
	if err == nil && copied < n {
		return io.ErrUnexpectedEOF
	}
	return err
}

package bench

import (
	"context"
	"net"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/protocol"
)

// ServeNull acknowledges every send on l and stores nothing, which shows the limit that the generator
// and the transport set. It returns when ctx ends or l fails, with l and all connections closed.
func ServeNull(ctx context.Context, l net.Listener) error {
	var handlers errgroup.Group
	handlers.SetLimit(2 * maxConns) // a run can start before the previous one's connections are gone
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		_ = l.Close()
		_ = handlers.Wait() // a failed connection is for its client to report
	}()
	context.AfterFunc(ctx, func() { _ = l.Close() })
	for {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		handlers.Go(func() error {
			closeConn := func() { _ = c.Close() }
			defer closeConn()
			defer context.AfterFunc(ctx, closeConn)()
			return (&nullConn{Conn: c}).serve()
		})
	}
}

// A nullConn collects the responses to one buffer of requests, and writes them before it reads again.
type nullConn struct {
	net.Conn
	responses []byte
}

func (c *nullConn) Read(p []byte) (int, error) {
	if len(c.responses) > 0 {
		if _, err := c.Write(c.responses); err != nil {
			return 0, err
		}
		c.responses = c.responses[:0]
	}
	return c.Conn.Read(p)
}

func (c *nullConn) serve() error {
	frames := newFrameReader(c)
	for {
		request, err := frames.skim()
		if err != nil {
			return err
		}
		if request.flag&(protocol.FlagResponse|protocol.FlagOneWay) == 0 {
			c.responses = appendNullResponse(c.responses, request)
		}
	}
}

func appendNullResponse(dst []byte, request envelope) []byte {
	code, remark := protocol.RequestCodeNotSupported, "the null server stores nothing"
	switch protocol.RequestCode(request.code) {
	case protocol.SendMessage, protocol.SendMessageV2, protocol.SendBatchMessage, protocol.UpdateAndCreateTopic:
		code, remark = protocol.Success, ""
	case protocol.GetTopicConfig:
		code = protocol.TopicNotExist
	}
	w := protocol.BeginFrame(dst, request.coding, int32(code), protocol.FlagResponse, request.opaque, remark)
	// The required fields of a send response give it a realistic size.
	w.Plain("msgId", []byte("00000000000000000000000000000000"))
	w.Int("queueId", 0)
	w.Int("queueOffset", 0)
	return w.End(w.BeginBody())
}

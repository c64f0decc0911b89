package bench

import (
	"context"
	"net"

	"github.com/sluicemq/sluice/protocol"
)

// ServeNull acknowledges every send on l and stores nothing, which shows the limit that the generator
// and the transport set. It returns when ctx ends or l fails, with l and all connections closed.
func ServeNull(ctx context.Context, l net.Listener) error { return serve(ctx, l, serveNullConn) }

func serveNullConn(_ context.Context, conn net.Conn) error {
	var responses []byte
	frames := newFrameReader(burstReader{conn, func() (err error) {
		if len(responses) > 0 {
			_, err = conn.Write(responses)
			responses = responses[:0]
		}
		return err
	}})
	for {
		request, err := frames.skim()
		if err != nil {
			return err
		}
		if request.wantsResponse() {
			responses = appendNullResponse(responses, request)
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
	w := request.beginResponse(dst, code, remark)
	// The required fields of a send response give it a realistic size.
	w.Plain("msgId", []byte("00000000000000000000000000000000"))
	w.Int("queueId", 0)
	w.Int("queueOffset", 0)
	return w.End(w.BeginBody())
}

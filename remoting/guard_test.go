package remoting

import (
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

// doorman lets requests in by their bodies.
type doorman struct{ conn *Conn }

func (d doorman) Admit(req *protocol.Command) *protocol.Error {
	switch string(req.Body) {
	case "in":
		return nil
	case "panic":
		panic("at the door")
	}
	return protocol.Errorf(protocol.NoPermission, "not you, %v", d.conn.RemoteAddr().Addr())
}

// TestGuardDecidesBeforeAnyHandler: whatever kind of route a request has, and one that is turned
// away costs its connection nothing.
func TestGuardDecidesBeforeAnyHandler(t *testing.T) {
	synctest.Test(t, testGuardDecidesBeforeAnyHandler)
}

func testGuardDecidesBeforeAnyHandler(t *testing.T) {
	streams := &StreamFactory{New: func(*Conn) Stream { return greeter{} }}
	s := start(t, ServerOptions{Network: memnet.New(), Guard: func(c *Conn) Guard { return doorman{c} }}, Table{
		codeEcho: {Handler: echo}, codeOther: {Handler: echo, Inline: true}, codeStream: {Stream: streams},
	})
	c := startClient(t, ClientOptions{Network: s.o.Network})
	for _, code := range []protocol.RequestCode{codeEcho, codeOther, codeStream} {
		for _, tt := range []struct {
			body string
			want protocol.ResponseCode
		}{{"in", protocol.Success}, {"out", protocol.NoPermission}, {"panic", protocol.SystemError}, {"in", protocol.Success}} {
			answer, err := c.Call(t.Context(), s.Addr().String(), protocol.NewRequest(code, nil, []byte(tt.body)))
			if err != nil || answer.ResponseCode() != tt.want {
				t.Errorf("%d %s: %v, %v", code, tt.body, answer, err)
			}
		}
	}
	if n := s.Conns(); n != 1 {
		t.Errorf("%d connections", n)
	}
}

type greeter struct{}

func (greeter) Request(req *protocol.Command, w *Writer) {
	w.Buf = AppendResponse(w.Buf, req, protocol.NewResponse(protocol.Success, "", nil, nil))
}

func (greeter) Flush(*Writer) {}

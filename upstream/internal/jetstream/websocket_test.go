package jetstream

import (
	"bytes"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/sluicemq/sluice/internal/testing/natstest"
)

func TestAWebSocketIsCompressedWhereTheServerOffersIt(t *testing.T) {
	const count, size = 20, 8000
	for _, offered := range []bool{false, true} {
		port := server.WebsocketOpts{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoTLS: true, Compression: offered}
		j := &jetStreamServer{natstest.Start(t, nil, &server.Options{JetStream: true, Websocket: port}), t}
		s := must(New(Options{URL: j.WebSocketURL(), Stream: "EDGE", Create: &StreamOptions{}, AckTimeout: time.Minute}))
		running(t, s)
		awaitConnected(t, s)
		b, body := orders(0, spooled(0, count)), bytes.Repeat([]byte("a"), size)
		for i := range b.Messages {
			b.Messages[i].Body = body
		}
		if n, err := s.Send(t.Context(), b); n != count || err != nil || j.bodies("EDGE")[count-1] != string(body) {
			t.Fatalf("accepted %d: %v", n, err)
		}
		onLink, counted := s.link.Bytes(), int64(s.Stats().WireBytes)
		if shrunk := onLink < count*size/2; shrunk != offered || counted > onLink {
			t.Errorf("offered %t: %d bytes on the link, of which %d are counted", offered, onLink, counted)
		}
	}
}

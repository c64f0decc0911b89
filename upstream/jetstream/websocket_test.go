package jetstream

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestAWebSocketIsCompressedWhereTheServerOffersIt(t *testing.T) {
	fixture.Slow(t)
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
		if n, err := forwardtest.Send(t.Context(), s, b); n != count || err != nil || j.bodies("EDGE")[count-1] != string(body) {
			t.Fatalf("accepted %d: %v", n, err)
		}
		onLink, counted := s.link.Bytes(), int64(s.Stats().WireBytes)
		if shrunk := onLink < count*size/2; shrunk != offered || counted > onLink {
			t.Errorf("offered %t: %d bytes on the link, of which %d are counted", offered, onLink, counted)
		}
	}
}

func TestMessagesForAWebSocketWaitInOrderForTheEndOfACork(t *testing.T) {
	port := server.WebsocketOpts{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoTLS: true, Compression: true}
	j := &jetStreamServer{natstest.Start(t, nil, &server.Options{JetStream: true, Websocket: port}), t}
	s := must(New(Options{URL: j.WebSocketURL(), Stream: "EDGE", Create: &StreamOptions{}, AckTimeout: time.Minute, Order: OrderPipelined}))
	running(t, s)
	awaitConnected(t, s)
	const count = 10
	all := spooled(0, 1+count)
	// The fourth message does not fit, and takes the first three with it.
	all[4].Body = bytes.Repeat([]byte("a"), maxCorkedBytes)
	if n, err := forwardtest.Send(t.Context(), s, orders(0, all[:1])); n != 1 || err != nil {
		t.Fatalf("accepted %d: %v", n, err)
	}
	uncork, sent := s.link.Cork(), make(chan error, 1)
	go func() {
		_, err := forwardtest.Send(t.Context(), s, orders(0, all[1:]))
		sent <- err
	}()
	fixture.Eventually(t, func() error {
		k := &s.conn.Load().corked
		k.mu.Lock()
		defer k.mu.Unlock()
		if len(k.messages) != count-4 {
			return fmt.Errorf("%d messages wait", len(k.messages))
		}
		return nil
	})
	uncork()
	err, stored := <-sent, j.messages("EDGE")
	if err != nil || len(stored) != len(all) {
		t.Fatalf("stored %d: %v", len(stored), err)
	}
	for i, m := range stored {
		if !bytes.Equal(m.Data, all[i].Body) || !strings.HasPrefix(m.Header.Get(HeaderOrigin), string(appendOrigin(nil, 0, int64(i)))) {
			t.Errorf("message %d is %.40q with %v", i, m.Data, m.Header)
		}
	}
}

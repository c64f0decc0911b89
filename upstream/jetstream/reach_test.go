package jetstream

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// Downlinks and probes call Dial. An acknowledgement timeout must close the sender's connection, not theirs.
func TestNATSReconnectsAfterTimeoutAndKeepsDialledConnections(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j := startJetStream(t)
		stream := startScripted(t, j)
		s := toNATS(t, j, Options{AckTimeout: time.Second})
		dialled, err := s.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer dialled.Close()

		stream.play(func(string, *nats.Msg) {})
		if _, err := forwardtest.Send(t.Context(), s, orders(0, spooled(0, 1))); !errors.Is(err, forward.ErrUnanswered) {
			t.Fatalf("got %v, want a timeout", err)
		}
		if err := dialled.Flush(); err != nil {
			t.Errorf("the dialled connection is broken: %v", err)
		}
		stream.play(func(_ string, m *nats.Msg) { stream.answer(m, answerStored) })
		awaitConnected(t, s)
		sendAll(t, s, spooled(0, 1))
	})
}

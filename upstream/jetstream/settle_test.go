package jetstream

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// loseAcks publishes b and lets the stream store it, but settles it as unanswered.
func loseAcks(t *testing.T, s *Driver, b forward.Batch) {
	t.Helper()
	pending := s.Start(t.Context(), b)
	synctest.Wait()
	s.generation.Add(1)
	if r := pending.Wait(); r.Accepted != 0 {
		t.Fatalf("accepted %d", r.Accepted)
	}
}

func TestNATSReportsUnacknowledgedMessagesThatChangeTheirRoute(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range []struct {
		name     string
		change   func(t *testing.T, j *jetStreamServer, o *Options)
		rerouted bool
	}{
		{"nothing", func(*testing.T, *jetStreamServer, *Options) {}, false},
		{"address of the same stream", func(_ *testing.T, j *jetStreamServer, o *Options) { o.URL = j.URL() + ",nats://127.0.0.1:1" }, false},
		{"server", func(t *testing.T, j *jetStreamServer, o *Options) {
			time.Sleep(time.Second) // streams are told apart by their creation time
			other := startJetStreamOn(t, j.Network())
			other.update(edgeStream())
			o.URL = other.URL()
		}, true},
		{"stream", func(_ *testing.T, _ *jetStreamServer, o *Options) {
			o.Stream, o.Subject, o.Create = "NEW", "new.{topic}", &StreamOptions{}
		}, true},
		{"subject", func(_ *testing.T, _ *jetStreamServer, o *Options) { o.Subject = "sluice.new.{topic}" }, true},
		{"ids", func(_ *testing.T, _ *jetStreamServer, o *Options) { o.SharedStream = true }, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				j, ledger, before := startJetStream(t), new(forwardtest.NoteStore).Open("north"), Options{Stream: "EDGE"}
				j.update(edgeStream())
				after := before
				tt.change(t, j, &after)
				s, stop := startSender(t, j, before, ledger)
				sendAll(t, s, spooled(0, 2))
				loseAcks(t, s, orders(0, spooled(2, 5)))
				stop()

				s, stop = startSender(t, j, after, ledger)
				loseAcks(t, s, orders(0, spooled(2, 8)))
				if reported(s, forward.CauseRerouted, 2) != tt.rerouted || reported(s, forward.CauseRerouted, 4) != tt.rerouted || reported(s, forward.CauseRerouted, 5) {
					t.Errorf("after the change: %+v", s.Stats().Ranges)
				}
				stop()

				s, _ = startSender(t, j, before, ledger)
				sendAll(t, s, spooled(2, 10))
				if reported(s, forward.CauseRerouted, 5) != tt.rerouted || reported(s, forward.CauseRerouted, 7) != tt.rerouted || reported(s, forward.CauseRerouted, 8) {
					t.Errorf("after changing back: %+v", s.Stats().Ranges)
				}
			})
		})
	}
}

func TestMessagesWithoutAKeyAtAnOldPlaceGetANewID(t *testing.T) {
	natstest.Bubble(t, testMessagesWithoutAKeyAtAnOldPlaceGetANewID)
}

func testMessagesWithoutAKeyAtAnOldPlaceGetANewID(t *testing.T) {
	j := startJetStream(t)
	s, ms := edge(t, j), spooled(0, 1)
	ms[0].Properties = nil
	sendAll(t, s, ms)
	ms[0].StoreTimestamp++
	sendAll(t, s, ms)
	if got := j.bodies("EDGE"); len(got) != 2 {
		t.Errorf("stored %v", got)
	}
}

func TestResetMakesANewNATSConnection(t *testing.T) {
	natstest.Bubble(t, testResetMakesANewNATSConnection)
}

func testResetMakesANewNATSConnection(t *testing.T) {
	s := edge(t, startJetStream(t))
	old := s.conn.Load()
	s.Reset(forward.Resolve)
	<-old.alive.Done()
	awaitConnected(t, s)
	sendAll(t, s, spooled(0, 1))
}

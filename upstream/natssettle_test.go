package upstream

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/natstest"
)

func TestNATSHoldsTheDuplicateWindowAgainstTheOutage(t *testing.T) {
	natstest.Bubble(t, testNATSHoldsTheDuplicateWindowAgainstTheOutage)
}

func testNATSHoldsTheDuplicateWindowAgainstTheOutage(t *testing.T) {
	j := startJetStream(t)
	o := NATSOptions{Stream: "EDGE", Create: &StreamOptions{Duplicates: time.Hour}}
	for i, tt := range []struct {
		name       string
		outage     time.Duration // 0: a crash
		remembered int
		want       string
	}{
		{"within the window", 30 * time.Minute, 0, ""},
		{"beyond it", 2 * time.Hour, 0, "window 4"},
		{"crash", 0, 0, "restart 4"},
		{"crash, and the stream remembers the first", 0, 2, ""},
	} {
		ms := spooled(10*i, 10*i+6)
		sendAll(t, toNATS(t, j, o), ms[:tt.remembered])
		s, b := toNATS(t, j, o), orders(0, ms)
		a := s.ledger.state(b.Source, ms[0].QueueOffset)
		if a.Sent, a.since = offsetAfter(ms[:4]), time.Now().Add(-tt.outage); tt.outage == 0 {
			a.inherited = a.Sent
		}
		sendAll(t, s, ms[:3])
		sendAll(t, s, ms[3:])
		got := ""
		for _, r := range s.Stats().Ranges {
			got += fmt.Sprintf("%s %d", r.Cause, r.To-r.From)
		}
		if got != tt.want {
			t.Errorf("%s: reported %q, want %q", tt.name, got, tt.want)
		}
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
	s.Reset(Resolve)
	<-old.alive.Done()
	awaitConnected(t, s)
	sendAll(t, s, spooled(0, 1))
}

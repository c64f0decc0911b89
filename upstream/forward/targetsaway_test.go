package forward

import (
	"testing"

	"github.com/sluicemq/sluice/protocol"
)

func TestAllTracksOfAKeyedQueueWaitAfterARestart(t *testing.T) {
	note := func(queue, track int, keyed bool) Note {
		target := protocol.MessageQueue{Topic: "t", BrokerName: "b", QueueID: int32(queue)}
		return Note{Source: Source{Topic: "t", Queue: queue, Track: track}, Target: target, Keyed: keyed}
	}
	ledger, route := restartedWith(note(0, 1, true), note(0, 0, false), note(1, 0, false)), routeOf("a2")
	route.Away = func(broker string) bool { return broker == "b" }
	wantTargets(t, ledger, 0, route, "b0 a1")
	wantTargets(t, ledger, 1, route, "b0 a1")
	wantTargets(t, ledger, 0, routeOf("a2"), "a0 a1")
}

func TestTheFirstKeyIsSavedBeforeItIsSent(t *testing.T) {
	if destinationHash(Note{Keyed: true}) == destinationHash(Note{}) {
		t.Error("the note counts as saved already")
	}
}

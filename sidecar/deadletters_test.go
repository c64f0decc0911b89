package sidecar

import (
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
)

func TestRefusalIsForwardedAndItsReplayGoesToOneUpstream(t *testing.T) {
	fixture.Slow(t)
	bubble(t, testRefusalIsForwardedAndItsReplayGoesToOneUpstream)
}

func testRefusalIsForwardedAndItsReplayGoesToOneUpstream(t *testing.T) {
	easy, picky := newScript(nil), newScript(func(int, string, []message.Message) verdict {
		return verdict{err: &forward.RejectedError{Reason: "nothing pleases"}}
	})
	s := start(t, t.TempDir(), map[string]forward.Sender{"easy": easy, "picky": picky}, func(o *setup) {
		o.DefaultQueues, o.DeadLetters.NoticeTopic = 1, "refusals"
	})
	s.must("orders", "one")
	s.parked("picky", 2) // the message and its notice
	easy.has(t, "refusals/0", 1)
	picky.rejudge(nil)
	sure(s.sidecar.router.Letters.Replay(deadletters.Selection{}))
	await(t, "the replay", func() bool { r := s.sidecar.Status(); return r.Drained() && r.DeadLetters.Messages == 0 })
	for _, up := range []*script{easy, picky} {
		if all := slices.Concat(up.of("orders/0"), up.of("refusals/0")); len(all) != 2 || all[0].body != "one" || !strings.Contains(all[1].body, "nothing pleases") {
			t.Errorf("an upstream has %v", all)
		}
	}
}

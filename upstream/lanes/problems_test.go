package lanes

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/upstream/forward"
)

func TestReplayIsAdvisedOnlyForMessagesInTheSpool(t *testing.T) {
	ranges := []forward.Range{{Source: forward.Source{Topic: "t", For: "core"}, To: 10, Unresolved: true}}
	for unreplayable, advice := range map[int64]string{
		0:  "; use 'sluice upstream replay core --since TIME'",
		4:  "no longer has 4 of them: resend those at the source, and use 'sluice upstream replay core --since TIME' for the rest",
		10: "no longer has them: if their destination lacks them, resend them at the source",
	} {
		if got := possibleLoss("spare", ranges, unreplayable); len(got) != 1 || got[0].Subject != "spare" || !strings.HasSuffix(got[0].Cause, advice) {
			t.Errorf("%d of 10 gone: %+v, want %q", unreplayable, got, advice)
		}
	}
}

func TestLostReplaysAreNotCountedByTheirSequences(t *testing.T) {
	const first = 1 << 48
	lost := forward.Range{Source: forward.Source{Topic: "t", Track: replayTrack}, From: first, To: first + 972672166, Cause: forward.CauseUpstreamLost, Unresolved: true}
	got := possibleLoss("db", []forward.Range{lost}, lost.Messages())
	if len(got) != 1 || !strings.Contains(got[0].Cause, "1 message or more") || !strings.Contains(got[0].Cause, "replayed dead letters") {
		t.Errorf("got %v", got)
	}
}

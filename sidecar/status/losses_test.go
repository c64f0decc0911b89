package status

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/upstream"
)

func TestReplayIsAdvisedOnlyForMessagesInTheSpool(t *testing.T) {
	for unreplayable, advice := range map[int64]string{
		0:  "; use 'sluice upstream replay core' or 'sluice upstream dismiss spare'",
		4:  "no longer has 4 of them: resend those at the source, use 'sluice upstream replay core' for the rest",
		10: "no longer has them: resend them at the source if you can, then use 'sluice upstream dismiss spare'",
	} {
		var u Upstream
		u.Name, u.Unreplayable = "spare", unreplayable
		u.Sender.Ranges = []upstream.Range{{Source: upstream.Source{Topic: "t", For: "core"}, To: 10, Unresolved: true}}
		r := Report{Upstreams: []Upstream{u}}
		if r.notePossibleLosses(); len(r.Problems) != 1 || !strings.Contains(r.Problems[0], advice) {
			t.Errorf("%d of 10 gone: %q, want %q", unreplayable, r.Problems, advice)
		}
	}
}

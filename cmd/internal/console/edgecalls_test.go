package console

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/upstream/deadletters"
)

func TestAnExcerptIsBoundedAndSkipsOddItems(t *testing.T) {
	for _, c := range []struct {
		text         string
		total, items int
	}{
		{`null`, 0, 0},
		{`[null, 7, {"id": "x"}, {"parked_at": "soon"}, {}]`, 5, 1},
		{`[{"reason": "` + strings.Repeat("x", maxItemBytes) + `"}, {}]`, 2, 1},
		{`[` + strings.Repeat(`{},`, 9999) + `{}]`, 10000, maxExcerptItems},
	} {
		var x Excerpt[deadletters.Letter]
		err := json.Unmarshal([]byte(c.text), &x)
		if err != nil || x.Total != c.total || len(x.Items) != c.items {
			t.Errorf("%.60s: %d of %d items: %v", c.text, len(x.Items), x.Total, err)
		}
	}
}

func TestEdgesOfAnotherMasterKeepNoRolloutRunning(t *testing.T) {
	rollout := &fleet.Rollout{Version: "1-abcd", Edges: []string{"shop-*"}, Text: "file"}
	edge := func(id string, state fleet.State, figures *fleet.Figures) fleet.Edge {
		return fleet.Edge{ID: id, State: state, Figures: figures, Connected: true, Rights: new(fleet.Rights)}
	}
	shown := describeRollout(fleet.Rollouts{rollout}, rollout, []fleet.Edge{
		edge("shop-here", fleet.Online, &fleet.Figures{Remote: fleet.Manage, Config: fleet.Config{Version: rollout.Version}}),
		edge("shop-moved", fleet.Unreported, &fleet.Figures{Remote: fleet.Manage}),
		edge("shop-there", fleet.Unreported, nil),
		edge("plant", fleet.Unreported, nil),
	})
	if shown.State != "unknown" || shown.Counts != "1 done" || shown.Unreported != 2 || rollout.Text != "file" {
		t.Errorf("%+v is shown as %+v", rollout, shown)
	}
}

package broker

import (
	"maps"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/observe/brokerstats"
	"github.com/sluicemq/sluice/protocol"
)

// startWithEdges starts an engine whose edges a, a-2 and b read the topic t. Only a has a filter of its own.
func startWithEdges(t *testing.T) *engine {
	e := startWithTopic(t, keepAMinute)
	for edge, tags := range map[string]string{"a": "all || a", "a-2": "*", "b": "*"} {
		id := enroll.Identity{Edge: edge, Token: edge, Enrollment: edge, Generation: 1, Key: enroll.Fingerprint(edge)}
		e.want(e.callJSON(protocol.EnrollEdge, enroll.Request{Identity: id, Uses: 1}), protocol.Success)
		e.subscribeAs("sluice-"+edge+"-commands", tags, 0)
	}
	return e
}

func TestLagOfAnEdgeCountsOnlyItsCommands(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := startWithEdges(t)
		e.subscribeAs("audit", "*", 0)
		e.sendTags(0, "b", "b")
		time.Sleep(10 * time.Second)
		e.sendTags(0, "a", "b")
		time.Sleep(5 * time.Second)

		r, lags := e.broker.Statistics(brokerstats.Lag|brokerstats.Ages), map[string]int64{}
		for _, g := range r.GroupLag.Top {
			lags[g.Name] = g.Value
		}
		want := map[string]int64{"audit": 4, "sluice-a-commands": 1, "sluice-a-2-commands": 0, "sluice-b-commands": 3}
		if !maps.Equal(lags, want) {
			t.Errorf("the lags are %v, want %v", lags, want)
		}
		for group, want := range map[string]time.Duration{"sluice-a-commands": 5 * time.Second, "sluice-a-2-commands": 0, "sluice-b-commands": 15 * time.Second} {
			if got := r.LagAge[group].Round(time.Second); got != want {
				t.Errorf("the oldest message of %s is %v old, want %v", group, got, want)
			}
		}

		e.sendTags(0, "all")
		var offsets protocol.ConsumerOffsetSerializeWrapper
		noError(t, protocol.Unmarshal(e.callJSON(protocol.GetAllConsumerOffset, nil).Body, &offsets))
		if got := offsets.Addressed; len(got) != 3 || got["t@sluice-a-commands"][0] != 2 || got["t@sluice-a-2-commands"][0] != 1 {
			t.Errorf("the tools are told %v", got)
		}
	})
}

func TestGroupsOfAnEdgeEndWhenItIsRevokedAndForgotten(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := startWithEdges(t)
		forget := func(edge string) {
			req := protocol.NewRequest(protocol.ForgetEdge, nil, nil)
			req.AddField(fleet.FieldEdge, edge)
			e.want(e.ask(req), protocol.Success)
		}
		e.want(e.callJSON(protocol.RevokeEdge, enroll.Revocation{Edge: "a"}), protocol.Success)
		forget("a")
		forget("b")
		e.sendTags(0, "all")
		e.deleteAll()
		e.wantMissed("sluice-a-2-commands has missed 1", "sluice-b-commands has missed 1")
		if groups := e.broker.Offsets().Groups("t"); len(groups) != 2 {
			t.Errorf("the groups with offsets are %q", groups)
		}
	})
}

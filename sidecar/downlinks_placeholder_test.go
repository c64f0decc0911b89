package sidecar

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
)

func TestDownlinkHasTheEdgeIDAtTheStartAndAfterAReload(t *testing.T) {
	fixture.Slow(t)
	withCommanders(t, func(t *testing.T, c commander) {
		c.sub.From, c.sub.Group = strings.Replace(c.sub.From, "man", "{edge}", 1), "g-{edge}"
		c.publish("first", "")
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": c.sender()}, func(o *setup) {
			o.EdgeID, o.Downlinks = "man", downlink.Settings{"d": c.sub}
		})
		s.wantCommands("first")
		if _, err := s.sidecar.Check(s.sidecar.Settings()); err != nil {
			t.Fatal(err)
		}
		s.sidecar.Apply(s.sidecar.Settings())
		c.publish("second", "")
		s.wantCommands("first", "second")
		if got := s.downlink().Group; got != "g-man" {
			t.Errorf("the group is %s", got)
		}
	})
}

func TestExpandedDownlinkHasTheGroupThatACoreAllowsAndALocalTopic(t *testing.T) {
	s := Settings{Lanes: []lanerule.Rule{{}}, Downlinks: downlink.Settings{"d": {From: "c-{edge}", Tags: "all || {edge}", Group: "sluice-{edge}-g"}}}
	for _, edge := range []string{"shop-7", "shop.example.com"} {
		if d := s.downlinks(edge)["d"]; d.Tags != "all || "+edge || d.Group != identity.DownlinkGroup(edge, "g") {
			t.Errorf("edge %s has %+v", edge, d)
		}
	}
	if !s.isFetched("c-shop-7", "shop-7") {
		t.Error("the topic of a downlink counts as one that should be forwarded")
	}
}

package edgerole

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func receiver(edge string, topics ...string) *enroll.Identity {
	id := identity(edge)
	id.Receive = topics
	return id
}

func (p *peer) wantSends(code protocol.ResponseCode, topics ...string) {
	p.t.Helper()
	for _, topic := range topics {
		p.want(code, send(protocol.SendMessageV2, topic, "body"))
	}
}

func TestAnUpdateMendsWhatTheListShows(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := startCluster(t)
		c.join(identity("b"))
		c.admin.wantSends(protocol.Success, "prices")
		id := receiver("a", "commands")
		id.Send = []string{"orders"}
		s := c.joinShop(id, "sidecar.downlinks.in={upstream: core, from: prices, to: in}")
		s.send("logs-a", "1")
		s.send("commands-b", "2") // the name server denies its route
		want := func(backlog, commands int64) {
			t.Helper()
			r := s.after(100 * time.Second)
			if r.Backlog != backlog || r.Downlinks[0].Stored != commands || backlog == 0 && len(c.listed("a").Problems) > 0 {
				t.Errorf("backlog %d, downlink %+v, problems %q and %v", r.Backlog, r.Downlinks[0], r.Problems, c.listed("a").Problems)
			}
		}
		want(2, 0)
		wantText(t, fmt.Sprint(c.listed("a").Problems), "sluice edge update a --send 'orders,logs-a' --consume 'commands,prices'")
		c.update(enroll.Update{Send: []string{"logs-{edge}", "commands-b"}}, "a*")
		c.update(enroll.Update{Receive: []string{"prices"}}, "a")
		want(0, 1)

		c.update(enroll.Update{Send: []string{}, Receive: []string{}}, "a")
		c.admin.wantSends(protocol.Success, "prices") // for the held pull
		time.Sleep(time.Second)                       // the second group learns of it
		s.send("logs-a", "3")
		want(1, 1)
		c.Stop()
		c.start()
		want(1, 1)
		c.update(enroll.Update{Send: []string{"*"}, Receive: []string{"prices"}}, "a")
		want(0, 2)
		if e := c.listed("a"); e.Messages != 3 || e.Bytes == 0 {
			t.Errorf("the volume is %d messages and %d bytes", e.Messages, e.Bytes)
		}
	})
}

func TestOnlyATokenWithTopicsResetsAnUpdate(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c, id := startCore(t), identity("a")
		c.enroll(id)
		c.update(enroll.Update{Send: []string{"logs"}}, "a")
		renewed := *id
		renewed.Generation, renewed.Key = 1, "next"
		c.ask(protocol.EnrollEdge, enroll.Request{Identity: renewed})
		admitted := identity("clone")
		c.ask(protocol.AdmitEdge, enroll.AdmissionRequest{Applicant: &enroll.Applicant{Identity: *id}, Admit: admitted})
		for _, host := range []*enroll.Identity{id, &renewed, admitted} {
			p := c.dial(tunnels{c.newHost(), host}, nil)
			p.wantSends(protocol.Success, "logs")
			p.wantSends(protocol.NoPermission, "orders")
		}
		replacement := identity("a")
		replacement.Token, replacement.Enrollment, replacement.Joined = "new", "new", 1
		c.ask(protocol.EnrollEdge, enroll.Request{Identity: *replacement, Uses: 1, Named: true})
		c.dial(tunnels{c.newHost(), replacement}, nil).wantSends(protocol.Success, "orders")
	})
}

func TestAReceiverStopsNoSender(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		before := c.edge(identity("before"))
		wantText(t, c.update(enroll.Update{Preview: true, Send: []string{"*"}, Receive: []string{"sales"}}, "office"), "sluice edge update before --send '*,!sales'")
		office := c.edge(receiver("office", "sales"))
		wantText(t, c.update(enroll.Update{Preview: true, Send: []string{"*"}}, "after"), "sluice edge update after --send '*,!sales'")
		after := c.edge(identity("after"))
		before.wantSends(protocol.Success, "sales")
		after.must(send(protocol.SendMessageV2, "sales", "tagged", message.PropertyTags, "after"))
		if got := bodies(office.messages(pull("sluice-office-in", "sales", "*"))); len(got) != 2 {
			t.Errorf("the office gets %q", got)
		}
		if warnings := c.update(enroll.Update{Send: []string{"*", "!sales"}}, "before", "after"); warnings != "" {
			t.Errorf("the remedy warns: %s", warnings)
		}
		after.wantSends(protocol.NoPermission, "sales")
	})
}

func TestAFleetCannotCommandItselfOnItsOwnTopics(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		token := enroll.Update{Preview: true, Send: []string{"*"}, Receive: []string{"valves", "valves-{edge}", "{edge}-in-*"}}
		var last *peer
		for _, edge := range []string{"b", "a"} {
			if warnings := c.update(token, edge); warnings != "" {
				t.Errorf("the token of %s warns: %s", edge, warnings)
			}
			_, topics := token.Topics(edge)
			last = c.edge(receiver(edge, topics...))
		}
		last.wantSends(protocol.NoPermission, "valves", "valves-b", "b-in-1", "commands", "commands-later")
		last.wantSends(protocol.Success, "valves-state", "b-out")
	})
}

func TestWhatANewIdMeansForOtherEdges(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		c.admin.wantSends(protocol.Success, "commands")
		shop := c.edge(receiver("shop", "commands*"))
		shop.must(request(protocol.ReportEdge, names{edge: "shop", topic: "orders"}))
		shared := func() *protocol.Command { return pull("sluice-shop-7-prices", "commands", "*") }
		shop.must(shared())
		wantText(t, c.update(enroll.Update{Preview: true, Receive: []string{"commands-{edge}"}}, "shop-7"), "sluice edge update shop --consume 'commands*,commands-shop-7'")
		seven := c.edge(identity("shop-7"))
		shop.must(shared())
		shop.want(protocol.NoPermission, pull("sluice-shop-7-in", "commands", "*"))
		shop.messages(pull("sluice-shop-in", "commands", "all || shop-7"))
		wantText(t, fmt.Sprint(c.listed("shop").Problems), "the tag shop-7")
		shop.wantSends(protocol.NoPermission, "commands")
		wantText(t, fmt.Sprint(c.listed("shop").Problems), "To let it command other edges")
		wantText(t, seven.want(protocol.NoPermission, shared()).Remark, "sluice edge forget shop")
		c.admin.must(request(protocol.ForgetEdge, names{edge: "shop"}))
		seven.must(shared())
	})
}

func TestAWildcardSendsNoCommandInATopicOfOtherEdges(t *testing.T) {
	fixture.Slow(t)
	for _, tag := range []string{"pump", "all"} {
		fixture.Bubble(t, func(t *testing.T) {
			c := startCluster(t)
			c.join(receiver("pump", "valves"))
			s := c.joinShop(identity("a"))
			s.send("valves", "data", client.WithTag("a"), client.WithOrderingKey("key"))
			s.send("valves", "open", client.WithTag(tag), client.WithOrderingKey("key"))
			s.send("orders", "no edge receives this", client.WithTag(tag))
			if r := s.after(100 * time.Second); r.Backlog != 1 || c.listed("a").Messages != 2 {
				t.Errorf("the backlog is %d, with %q", r.Backlog, r.Problems)
			}
			wantText(t, fmt.Sprint(c.listed("a").Problems), "command other edges, run: sluice edge update a --send '*,valves'")
			c.update(enroll.Update{Send: []string{"*", "valves"}}, "a")
			if r := s.after(100 * time.Second); r.Backlog != 0 || c.listed("a").Messages != 3 {
				t.Errorf("with the right, the backlog is %d, with %q", r.Backlog, r.Problems)
			}
		})
	}
}

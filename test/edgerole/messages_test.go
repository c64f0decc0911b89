package edgerole

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestMessagesNameOnlyAProvedOrigin(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		a, app := c.edge(identity("a")), c.user("app", "*")
		c.enroll(identity("b"))
		asB := []string{cargo.PropertyEdge, "b", "SLUICE_ORIGIN", "b"}
		batch := send(protocol.SendBatchMessage, "orders", "")
		set(batch, "m", "true")
		batch.Body, _ = message.AppendBatchEntry(nil, &message.Message{Body: []byte("batch"), Properties: properties(asB...)})

		a.land(sending, "landed", asB...)
		a.land(sending, "relayed", "SLUICE_ORIGIN", "till-1")
		a.must(send(protocol.SendMessageV2, "orders", "plain", asB...))
		a.must(send(protocol.SendMessageV2, "orders", "unnamed"))
		a.must(batch)
		app.must(send(protocol.SendMessageV2, "orders", "user", asB...))
		app.must(send(protocol.SendMessageV2, "orders", "not enrolled", cargo.PropertyEdge, "c"))
		app.land(names{edge: "c", topic: "orders"}, "user's edge", asB...)
		app.must(heartbeat("app"))
		app.must(send(protocol.SendReplyMessageV2, "orders", "reply", append(asB, message.PropertyReplyToClient, "app")...))
		c.admin.must(send(protocol.SendMessageV2, "orders", "admin", asB...))

		var got []string
		for _, m := range c.stored("orders") {
			got = append(got, string(m.Body)+": "+property(m, cargo.PropertyEdge)+" "+property(m, "SLUICE_ORIGIN"))
		}
		want := []string{
			"landed: a unverified:b", "relayed: a till-1", "plain: a unverified:b", "unnamed: a ", "batch: a unverified:b",
			"user: unverified:b unverified:b", "not enrolled: c ", "user's edge: c unverified:b", "reply: unverified:b unverified:b", "admin: b b",
		}
		if !slices.Equal(got, want) {
			t.Errorf("stored\n%q, want\n%q", got, want)
		}
	})
}

func TestAMessageReachesNothingBesideItsTopic(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		id := identity("a")
		id.Send = []string{"orders", "%LMQ%a"}
		a := c.edge(id)
		c.admin.must(send(protocol.SendMessageV2, "commands", "open"))
		for _, tt := range []struct {
			want  protocol.ResponseCode
			pairs []string
		}{
			{protocol.Success, []string{message.PropertyInnerMultiDispatch, "%LMQ%a"}},
			{protocol.NoPermission, []string{message.PropertyInnerMultiDispatch, "%LMQ%a,%LMQ%b"}},
			{protocol.MessageIllegal, []string{message.PropertyTimerDeleteUniqueKey, "commands+KEY", message.PropertyTimerDelaySeconds, "60"}},
			{protocol.MessageIllegal, []string{message.PropertyTransactionPrepared, "true", message.PropertyProducerGroup, "payments"}},
			{protocol.Success, []string{message.PropertyDelay, "1", message.PropertyRealTopic, "commands"}},
			{protocol.Success, []string{message.PropertyTimerDelaySeconds, "1", message.PropertyRealTopic, "commands"}},
		} {
			req, _ := a.landing(sending, "body", tt.pairs...)
			set(req, "AccessKey", "admin")
			a.want(tt.want, req)
		}
		numbered := send(protocol.SendMessageV2, "orders", "body")
		set(numbered, protocol.FieldSequence, "slot/1")
		a.want(protocol.NoPermission, numbered)
		time.Sleep(time.Minute)
		c.wantStored("orders", "body", "body", "body")
		c.wantStored("commands", "open")
	})
}

func TestAUserCannotActAsAnEnrolledEdge(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		app := c.user("app", "*", "Group:sluice-b-*", "Group:sluice-b-2-*")
		c.admin.must(send(protocol.SendMessageV2, "commands", "open"))
		_, former := app.landing(asB, "before the join")
		b := c.edge(identity("b"))
		b.must(request(protocol.OpenLanding, names{edge: "b", topic: "orders", cursor: former})) // to look for losses
		_, cursor := b.landing(asB, "after the join")
		for _, code := range []protocol.RequestCode{
			protocol.OpenLanding, protocol.LandMessages, protocol.TallyLanded, protocol.ReportEdge, protocol.AnnounceEdge, protocol.Heartbeat,
		} {
			app.want(protocol.NoPermission, request(code, asB))
		}
		for _, code := range []protocol.RequestCode{protocol.PullMessage, protocol.PopMessage, protocol.UpdateConsumerOffset, protocol.Heartbeat} {
			app.want(protocol.NoPermission, request(code, groupOfB))
		}
		app.want(protocol.NoPermission, request(protocol.OpenLanding, names{edge: "c", topic: "orders", cursor: cursor}))
		app.must(pull("sluice-b-2-in", "commands", "*")) // of the edge b-2, which has not enrolled
		c.admin.must(request(protocol.ReportEdge, asB))
	})
}

func heartbeat(clientID string) *protocol.Command {
	body, _ := protocol.Marshal(&protocol.HeartbeatData{ClientID: clientID, ProducerDataSet: []protocol.ProducerData{{GroupName: "payments"}}})
	return protocol.NewRequest(protocol.Heartbeat, nil, body)
}

func TestRepliesGoToTheEdgeThatAsked(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		a, b, app := c.edge(identity("a")), c.edge(identity("b")), c.user("app", "*")
		b.must(heartbeat("till"))
		b.land(asB, "request", message.PropertyReplyToClient, "till")
		asker := property(c.stored("orders")[0], message.PropertyReplyToClient)
		app.must(heartbeat("till"))
		app.want(protocol.NoPermission, heartbeat(asker))
		for _, id := range []string{"till", asker} {
			a.must(heartbeat(id))
			a.must(send(protocol.SendMessageV2, "orders", "request", message.PropertyReplyToClient, id))
			app.must(send(protocol.SendMessageV2, "orders", "request", message.PropertyReplyToClient, id))
		}
		reply := func(to string) *protocol.Command {
			return send(protocol.SendReplyMessageV2, "replies", "reply", message.PropertyReplyToClient, to)
		}
		c.admin.must(reply(asker))
		c.admin.must(reply("till"))
		b.client.CloseConns()
		synctest.Wait()
		c.admin.want(protocol.SystemError, reply(asker))
		if len(a.replies) != 0 || len(b.replies) != 1 || len(app.replies) != 1 {
			t.Errorf("a, b and the user have %d, %d and %d replies, want 0, 1 and 1", len(a.replies), len(b.replies), len(app.replies))
		}
		members := c.admin.must(protocol.NewRequest(protocol.GetProducerConnectionList, &protocol.ProducerGroupRequest{ProducerGroup: "payments"}, nil))
		if strings.Count(string(members.Body), "clientId") != 1 {
			t.Errorf("an edge is in the user's producer group: %s", members.Body)
		}
	})
}

func TestAnEdgeNeverGetsACommandForAnother(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		a := c.edge(identity("a"))
		c.enroll(identity("b"))
		c.enroll(identity("all"))
		for _, tag := range []string{"a", "b", "all", ""} {
			c.admin.must(send(protocol.SendMessageV2, "commands", "for "+tag, message.PropertyTags, tag))
		}
		c.admin.must(send(protocol.SendMessageV2, "commands-a", "about b", message.PropertyTags, "b"))
		sql := pull("sluice-a-in", "commands", "TAGS IN ('a', 'b')")
		set(sql, "expressionType", "SQL92")
		for req, want := range map[*protocol.Command][]string{
			pull("sluice-a-in", "commands", "*"):        {"for a", "for all", "for "},
			pull("sluice-a-in", "commands", "b"):        nil,
			pull("sluice-a-in", "commands", "b || all"): {"for all"},
			pull("sluice-a-in", "commands-a", "*"):      {"about b"},
			sql:                                         {"for a"},
		} {
			req.AddField("AccessKey", "admin")
			if got := bodies(a.messages(req)); !slices.Equal(got, want) {
				t.Errorf("%q: got %q, want %q", req.Fields, got, want)
			}
		}
	})
}

func TestTopicsThatAnOlderReleaseReservedStayReserved(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		a := c.edge(identity("a"))
		a.must(send(protocol.SendMessageV2, "prices-eu", "before"))
		id := identity("b")
		id.Receive = []string{"*", "prices-*", "b-in"}
		id.Send = nil // as that release records a join
		c.enroll(id)
		id.Send, id.Generation = []string{"*"}, 1
		c.ask(protocol.EnrollEdge, enroll.Request{Identity: *id})
		c.Stop()
		c.start()
		a.must(send(protocol.SendMessageV2, "orders", "after"))
		for _, topic := range []string{"prices-eu", "b-in", "commands-later"} {
			a.want(protocol.NoPermission, send(protocol.SendMessageV2, topic, "after"))
		}
	})
}

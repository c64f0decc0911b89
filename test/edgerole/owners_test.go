package edgerole

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestAUserCannotPassForAnotherUsersEdge(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := startCore(t)
		c.startSecondGroup() // with no gateway to share the owners
		var shared, other *peer
		for _, addr := range []string{secondBroker, broker} {
			c.admin.broker = addr
			shared, other = c.user("shops", "*"), c.user("other", "*")
		}
		host := c.newHost()
		s := c.runShop(host, host, t.TempDir(), directUpstream, "sidecar.edge_id=b",
			"sidecar.upstreams.core.access_key=shops", "sidecar.upstreams.core.secret_key=shops-password")
		time.Sleep(time.Minute)
		s.Stop()
		c.Stop()
		c.start()
		for _, addr := range []string{secondBroker, broker} {
			c.admin.broker, shared.broker, other.broker = addr, addr, addr
			batch := send(protocol.SendBatchMessage, "orders", "")
			set(batch, "m", "true")
			batch.Body, _ = message.AppendBatchEntry(nil, &message.Message{Body: []byte("unverified:b"), Properties: properties(cargo.PropertyEdge, "b")})
			other.land(asB, "unverified:b")
			other.must(batch)
			other.must(send(protocol.SendMessageV2, "orders", "unverified:b", cargo.PropertyEdge, "b"))
			other.land(names{edge: "shops", topic: "orders"}, "unverified:shops")
			other.want(protocol.SystemError, request(protocol.ReportEdge, asB))
			other.want(protocol.NoPermission, request(protocol.AnnounceEdge, asB))
			shared.land(asB, "b")
			shared.land(sending, "a")
			wantText(t, fmt.Sprint(c.listed("b").Problems), "sluice edge forget b")
			c.admin.must(request(protocol.ForgetEdge, asB))
			other.land(asB, "b")
			shared.land(asB, "unverified:b")
			stored := c.stored("orders")
			for i, m := range stored {
				if got := property(m, cargo.PropertyEdge); got != string(m.Body) {
					t.Errorf("at %s, message %d is from %s, want %s", addr, i, got, m.Body)
				}
			}
			if len(stored) != 8 {
				t.Errorf("%s has %q", addr, bodies(stored))
			}
		}
	})
}

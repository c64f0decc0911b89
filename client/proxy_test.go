package client_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

// Apache's proxy rejects a request for a queue that does not name the broker.
func TestOffsetRequestsNameTheBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.NewOn(t, memnet.New(), 1, 1)
		cluster.Broker("broker-a").CreateTopic("orders", 1)
		for _, code := range []protocol.RequestCode{protocol.GetMaxOffset, protocol.GetMinOffset,
			protocol.SearchOffsetByTimestamp, protocol.QueryConsumerOffset, protocol.UpdateConsumerOffset} {
			cluster.Control(code, func(r clienttest.Request) clienttest.Verdict {
				if name, _ := r.Command.Fields.Get("bname"); string(name) != "broker-a" {
					return clienttest.Refuse(protocol.VersionNotSupported, "Request doesn't have field bname")
				}
				return clienttest.Verdict{}
			})
		}
		c, _ := start(t, cluster, client.Options{})
		ctx, mq := t.Context(), protocol.MessageQueue{Topic: "orders", BrokerName: "broker-a"}
		_, maxErr := c.MaxOffset(ctx, mq)
		_, minErr := c.MinOffset(ctx, mq)
		_, searchErr := c.OffsetByTime(ctx, mq, time.Now())
		_, _, queryErr := c.CommittedOffset(ctx, "group", mq)
		if err := errors.Join(maxErr, minErr, searchErr, queryErr, c.CommitOffset(ctx, "group", mq, 0)); err != nil {
			t.Error(err)
		}
	})
}

// slowDialer takes five seconds to connect.
type slowDialer struct{ *memnet.Network }

func (d slowDialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	select {
	case <-time.After(5 * time.Second):
		return d.Network.Dial(ctx, address)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestHandshakesGetTheCallTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.NewOn(t, slowDialer{memnet.New()}, 1, 1)
		cluster.Broker("broker-a").CreateTopic("orders", 1)
		c, _ := start(t, cluster, client.Options{CallTimeout: 10 * time.Second})
		if _, err := c.Route(t.Context(), "orders"); err != nil {
			t.Error(err)
		}
	})
}

func TestUnansweredHeartbeatDoesNotDelayShutdownByTheCallTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.NewOn(t, memnet.New(), 1, 1)
		cluster.Broker("broker-a").CreateTopic("orders", 1)
		cluster.Control(protocol.Heartbeat, func(clienttest.Request) clienttest.Verdict {
			return clienttest.Verdict{Ignore: true}
		})
		c, halt := start(t, cluster, client.Options{CallTimeout: time.Hour, HeartbeatInterval: time.Second})
		if _, err := producer(t, c, client.ProducerOptions{}).Route(t.Context(), "orders"); err != nil {
			t.Fatal(err)
		}
		clienttest.Await(t, "a heartbeat", func() bool { return cluster.Requests(protocol.Heartbeat) > 0 })
		began := time.Now()
		halt()
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("the shutdown took %s of virtual time", took)
		}
	})
}

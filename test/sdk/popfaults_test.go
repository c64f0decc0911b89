package sdk_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// withPopMock runs a consumer against a mock broker, which supports only the pop requests that the test controls.
func withPopMock(t *testing.T, test func(*popEnv, *clienttest.Cluster, *client.PopConsumer)) {
	fixture.Bubble(t, func(t *testing.T) {
		e := &popEnv{T: t, network: memnet.New()}
		cluster := clienttest.NewOn(t, e.network, 1, 1)
		cluster.Broker("broker-a").CreateTopic("t", 1)
		e.begin(client.Options{NameServers: cluster.NameServers(), Network: e.network})
		test(e, cluster, e.consumer(client.PopOptions{FromWhere: client.FromFirst}))
	})
}

func alwaysRespond(cluster *clienttest.Cluster, code protocol.RequestCode, status protocol.ResponseCode, h protocol.Header, body []byte) {
	cluster.Control(code, func(clienttest.Request) clienttest.Verdict {
		return clienttest.Verdict{Answer: protocol.NewResponse(status, "", h, body)}
	})
}

// popThree makes every pop return offset 7 of the topic and of both retry topics, under their stored names.
func popThree(e *popEnv, cluster *clienttest.Cluster) {
	var body []byte
	for _, topic := range []string{"%RETRY%g+t", "t", "%RETRY%g_t"} {
		var err error
		body, err = message.AppendRecord(body, &client.Message{Topic: topic, QueueOffset: 7, Body: []byte(topic)}, false)
		e.check(err)
	}
	alwaysRespond(cluster, protocol.PopMessage, protocol.Success, &protocol.PopMessageResponse{
		PopTime: 5, InvisibleTime: 60000, StartOffsetInfo: "2 0 7;0 0 6;1 0 7", MsgOffsetInfo: "2 0 7;0 0 7;1 0 7",
	}, body)
}

func TestPopWorksWithoutNotificationsAndBatchAcks(t *testing.T) {
	withPopMock(t, func(e *popEnv, cluster *clienttest.Cluster, p *client.PopConsumer) {
		popThree(e, cluster)
		ms := e.want(p, "t", "%RETRY%g_t", "%RETRY%g+t")
		acks := make(chan string, 3)
		cluster.Control(protocol.AckMessage, func(r clienttest.Request) clienttest.Verdict {
			var h protocol.AckMessageRequest
			if err := r.Command.DecodeHeader(&h); err != nil {
				e.Error(err)
			}
			acks <- string(h.Topic) + " " + string(h.ExtraInfo)
			return clienttest.Refuse(protocol.NoMessage, "offset is illegal")
		})
		if err := p.Ack(e.ctx, ms...); !errors.Is(err, client.ErrExpired) || len(acks) != 3 {
			e.Fatalf("Ack sent %d requests: %v", len(acks), err)
		}
		want := []string{"t 6 5 60000 0 0 broker-a 0 7", "%RETRY%g_t 7 5 60000 0 1 broker-a 0 7", "%RETRY%g+t 7 5 60000 0 2 broker-a 0 7"}
		if got := []string{<-acks, <-acks, <-acks}; !slices.Equal(got, want) || ms[1].Topic != "t" {
			e.Errorf("acknowledged %q; the retried message has topic %s", got, ms[1].Topic)
		}
	})
}

func TestPopDoesNotSpin(t *testing.T) {
	for name, tt := range map[string]struct {
		announce bool
		status   protocol.ResponseCode
	}{
		"notifications end at once": {false, protocol.PollingTimeout},
		"pops find nothing":         {true, protocol.PollingTimeout},
		"the broker is busy":        {true, protocol.FlowControl},
		"responses are malformed":   {true, protocol.Success},
	} {
		t.Run(name, func(t *testing.T) {
			withPopMock(t, func(e *popEnv, cluster *clienttest.Cluster, p *client.PopConsumer) {
				alwaysRespond(cluster, protocol.Notification, protocol.Success, &protocol.NotificationResponse{HasMsg: tt.announce}, nil)
				alwaysRespond(cluster, protocol.PopMessage, tt.status, &protocol.PopMessageResponse{RestNum: 9}, nil)
				e.wantNothing(p, 10*time.Second)
				if n := cluster.Requests(protocol.Notification) + cluster.Requests(protocol.PopMessage); n < 10 || n > 130 {
					e.Errorf("%d requests in 10 s", n)
				}
			})
		})
	}
}

func TestReceiveReturnsPermanentErrorsAndRecovers(t *testing.T) {
	withPopMock(t, func(e *popEnv, cluster *clienttest.Cluster, p *client.PopConsumer) {
		for status, want := range map[protocol.ResponseCode]error{
			protocol.NoPermission: client.ErrDenied, protocol.SubscriptionParseFailed: client.ErrFilter,
			protocol.SubscriptionGroupNotExist: client.ErrGroupNotFound, protocol.RequestCodeNotSupported: client.ErrUnsupported,
		} {
			alwaysRespond(cluster, protocol.PopMessage, status, nil, nil)
			if _, err := p.Receive(e.ctx); !errors.Is(err, want) {
				e.Errorf("got %v, want %v", err, want)
			}
		}
		popThree(e, cluster)
		e.want(p, "t", "%RETRY%g_t", "%RETRY%g+t")
	})
}

func TestReceiveKeepsMessagesThatArriveAfterItsContextEnds(t *testing.T) {
	withPopMock(t, func(e *popEnv, cluster *clienttest.Cluster, p *client.PopConsumer) {
		body, err := message.AppendRecord(nil, &client.Message{Topic: "t", Body: []byte("x")}, false)
		e.check(err)
		ctx, cancel := context.WithCancel(e.ctx)
		defer cancel()
		cluster.Control(protocol.PopMessage, func(clienttest.Request) clienttest.Verdict {
			cancel()
			time.Sleep(time.Second)
			header := protocol.PopMessageResponse{StartOffsetInfo: "0 0 0", MsgOffsetInfo: "0 0 0"}
			return clienttest.Verdict{Answer: protocol.NewResponse(protocol.Success, "", &header, body)}
		})
		if ms, err := p.Receive(ctx); len(ms) != 1 || err != nil {
			e.Errorf("got %d messages, %v", len(ms), err)
		}
	})
}

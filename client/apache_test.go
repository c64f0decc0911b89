package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// An apache4Network gives the responses from one address the version of Apache RocketMQ 4.9.8.
type apache4Network struct {
	*memnet.Network
	addr string
}

func (n apache4Network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, addr)
	if err != nil || addr != n.addr {
		return conn, err
	}
	return apache4Conn{conn}, nil
}

type apache4Conn struct{ net.Conn }

func (c apache4Conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	copy(b, bytes.ReplaceAll(b[:n], fmt.Appendf(nil, `"version":%d`, protocol.CurrentVersion), []byte(`"version":409`)))
	return n, err
}

// withApache4 is consuming with one queue at each broker. broker-a has the version of RocketMQ 4.
func withApache4(t *testing.T, brokers int) (*clienttest.Cluster, *client.Client, *client.Producer) {
	network := memnet.New()
	cluster := clienttest.NewOn(t, network, 1, brokers)
	for i := range brokers {
		cluster.Broker("broker-"+string(rune('a'+i))).CreateTopic("orders", 1)
	}
	c, err := client.New(client.Options{NameServers: cluster.NameServers(), Network: apache4Network{network, cluster.Broker("broker-a").Addr()}})
	mustSucceed(t, err)
	run(t, c.Run)
	return cluster, c, producer(t, c, client.ProducerOptions{})
}

func TestApache4GetsNoTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, _, p := withApache4(t, 1)
		for _, delay := range []client.MessageOption{client.WithDelay(time.Hour), client.WithDeliveryTime(time.Now().Add(time.Hour))} {
			m := client.NewMessage("orders", []byte("x"), delay)
			_, sendErr := p.Send(t.Context(), m)
			_, toErr := p.SendTo(t.Context(), client.Queue{Topic: "orders", BrokerName: "broker-a"}, *m)
			mustSucceed(t, p.SendAsync(t.Context(), m, nil))
			for i, err := range []error{sendErr, toErr, p.SendOneWay(t.Context(), m), p.Flush(t.Context())} {
				if !errors.Is(err, client.ErrUnsupported) || !errors.Is(err, client.ErrMessage) || !errors.Is(err, client.ErrNotSent) {
					t.Errorf("way %d: %v", i, err)
				}
			}
		}
		if n := cluster.Requests(protocol.SendMessageV2); n != 0 {
			t.Errorf("%d messages were sent", n)
		}
		for _, delay := range []client.MessageOption{client.WithDelayLevel(3), client.WithDeliveryTime(time.Now())} {
			_, err := p.Send(t.Context(), client.NewMessage("orders", []byte("x"), delay))
			mustSucceed(t, err)
		}
	})
}

func TestTimersGoToTheBrokerThatHasThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, _, p := withApache4(t, 2)
		m := client.NewMessage("orders", []byte("x"), client.WithDelay(time.Hour))
		for range 4 {
			_, err := p.Send(t.Context(), m)
			mustSucceed(t, errors.Join(err, p.SendAsync(t.Context(), m, nil), p.Flush(t.Context())))
		}
		if got := storedBodies(cluster, "broker-b", 0); len(got) != 8 {
			t.Errorf("broker-b has %d of 8 messages", len(got))
		}
	})
}

func TestApache4DenialIsNotRetriedAsASystemError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, p := consuming(t, 1, 1)
		deny := func(clienttest.Request) clienttest.Verdict {
			return clienttest.Refuse(protocol.SystemError, "org.apache.rocketmq.acl.common.AclException: No acl config for shop, org.apache")
		}
		controlSends(cluster, deny)
		cluster.Control(protocol.GetConsumerListByGroup, deny)
		began := time.Now()
		_, sendErr := p.Send(t.Context(), textMessage("orders", "x"))
		mustSucceed(t, p.SendAsync(t.Context(), textMessage("orders", "x"), nil))
		_, consumeErr := c.Consume(t.Context(), groupOptions(), func(context.Context, *client.Message) error { return nil })
		for i, err := range []error{sendErr, consumeErr, p.Flush(t.Context())} {
			if !errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrUnavailable) || time.Since(began) > time.Second {
				t.Errorf("way %d after %v: %v", i, time.Since(began), err)
			}
		}
	})
}

func TestFromLastTellsACommittedZeroFromApache4sDefault(t *testing.T) {
	for table, want := range map[string][]string{
		`{"offsetTable":{"orders@other":{0:1}}}`: {"0002"},
		`{"offsetTable":{"orders@group":{0:0}}}`: {"0000", "0001", "0002"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster, c, p := withApache4(t, 1)
			fill(t, p, 0, 2)
			cluster.Control(protocol.QueryConsumerOffset, func(clienttest.Request) clienttest.Verdict {
				if cluster.Requests(protocol.UpdateConsumerOffset) > 0 {
					return clienttest.Verdict{}
				}
				return clienttest.Verdict{Answer: protocol.NewResponse(protocol.Success, "", &protocol.OffsetResponse{}, nil)}
			})
			cluster.Control(protocol.GetAllConsumerOffset, func(clienttest.Request) clienttest.Verdict {
				return clienttest.Verdict{Answer: protocol.NewResponse(protocol.Success, "", nil, []byte(table))}
			})
			got := consume(t, c, fromLast(), nil)
			fill(t, p, 2, 3)
			pass(5 * time.Second)
			got.expect(t, want...)
		})
	}
}

// innerBatch returns the record of a BatchCQ topic that has the messages a, b and c from offset 10 on.
func innerBatch(t *testing.T, compressed bool) []byte {
	m := message.Message{Topic: "orders", QueueOffset: 10, SysFlag: message.InnerBatch | message.NeedUnwrap}
	var err error
	for _, body := range []string{"a", "b", "c"} {
		m.Body, err = message.AppendBatchEntry(m.Body, client.NewMessage("", []byte(body), client.WithTag(body)))
		mustSucceed(t, err)
	}
	if compressed {
		m.SysFlag |= message.Compressed
		m.Body, err = message.Compress(0, m.Body)
		mustSucceed(t, err)
	}
	record, err := message.AppendRecord(nil, &m, false)
	mustSucceed(t, err)
	return record
}

func TestPullUnpacksAnInnerBatchFromItsOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c, _ := consuming(t, 1, 1)
		for _, compressed := range []bool{false, true} {
			record := innerBatch(t, compressed)
			cluster.Control(protocol.PullMessage, func(clienttest.Request) clienttest.Verdict {
				return clienttest.Verdict{Answer: protocol.NewResponse(protocol.Success, "", &protocol.PullMessageResponse{NextBeginOffset: 13}, record)}
			})
			r, err := c.Pull(t.Context(), client.PullRequest{Queue: client.Queue{Topic: "orders", BrokerName: "broker-a"}, Group: "group", Offset: 11})
			mustSucceed(t, err)
			var got []any
			for _, m := range r.Messages {
				got = append(got, m.QueueOffset, string(m.Body), m.Tag())
			}
			if !slices.Equal(got, []any{int64(11), "b", "b", int64(12), "c", "c"}) {
				t.Errorf("compressed %t: got %v", compressed, got)
			}
		}
	})
}

//go:build faults

package faults

import (
	"context"
	"fmt"
	"os/exec"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/testbin"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/netns"
)

// A kind of upstream server.
type kind struct {
	name   string
	config string // of the sidecar's upstream
	start  func(t *testing.T, dir string) *harness.Child
	// reader returns a function that shows the bodies that have been stored since its last call,
	// each queue's in order.
	reader func(t *testing.T, core *netns.Host) func(ctx context.Context, see func(body []byte)) error
}

func ourBroker() kind {
	return kind{"Sluice", "kind: rocketmq, namesrv: [" + coreIP + ":9876]", func(t *testing.T, dir string) *harness.Child {
		return harness.Launch(t, "broker", harness.WriteConfig(t, "broker", `
roles: [namesrv, broker]
data: %s
namesrv: {listen: "%[2]s:9876", anonymous: true}
broker: {listen: "%[2]s:10911", anonymous: true, namesrv: ["%[2]s:9876"], default_queues: 4, store: {segment: 16MiB, index: false}}
`, dir, coreIP))
	}, readBroker}
}

func readBroker(t *testing.T, core *netns.Host) func(context.Context, func([]byte)) error {
	var next [4]int64
	return func(ctx context.Context, see func([]byte)) error {
		conn, err := core.Dial(ctx, coreIP+":10911")
		if err != nil {
			return err
		}
		defer conn.Close()
		for queue := 0; queue < len(next); {
			answer, err := harness.Exchange(conn, protocol.NewRequest(protocol.PullMessage, &protocol.PullMessageRequest{
				ConsumerGroup: []byte("check"), Topic: []byte(topic), QueueID: int32(queue), QueueOffset: next[queue], MaxMsgNums: 32,
				SysFlag: protocol.PullSubscription, Subscription: []byte("*"),
			}, nil))
			if err != nil {
				return err
			}
			if answer.ResponseCode() != protocol.Success {
				queue++
				continue
			}
			must(t, message.EachRecord(answer.Body, func(record []byte) bool {
				var m message.Message
				must(t, message.Decode(record, &m))
				next[queue] = m.QueueOffset + 1
				see(m.Body)
				return true
			}))
		}
		return nil
	}
}

const natsURL = "nats://" + coreIP + ":4222"

func jetStream(t *testing.T) kind {
	server, err := testbin.NATSServer.Build(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	config := fmt.Sprintf("kind: nats, url: %q, stream: EDGE, create_stream: true, duplicate_window: 1h", natsURL)
	return kind{"JetStream", config, func(t *testing.T, dir string) *harness.Child {
		return harness.Spawn(t, "nats-server", exec.Command(server, "-a", coreIP, "-js", "-sd", dir))
	}, readStream}
}

func readStream(t *testing.T, core *netns.Host) func(context.Context, func([]byte)) error {
	next := uint64(1)
	return func(ctx context.Context, see func([]byte)) error {
		conn, err := nats.Connect(natsURL, nats.SetCustomDialer(netns.NATSDialer{Host: core}), nats.NoReconnect())
		if err != nil {
			return err
		}
		defer conn.Close()
		js, err := jetstream.New(conn)
		if err != nil {
			return err
		}
		consumer, err := js.CreateConsumer(ctx, "EDGE", jetstream.ConsumerConfig{
			DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: next, AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true,
		})
		if err != nil || consumer.CachedInfo().NumPending == 0 {
			return err
		}
		batch, err := consumer.Fetch(int(consumer.CachedInfo().NumPending), jetstream.FetchContext(ctx))
		if err != nil {
			return err
		}
		for m := range batch.Messages() {
			meta, err := m.Metadata()
			must(t, err)
			next = meta.Sequence.Stream + 1
			see(m.Data())
		}
		return batch.Error()
	}
}

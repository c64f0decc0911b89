package rocketmq

import (
	"bytes"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

var formats = map[forward.Compression]message.SysFlag{forward.LZ4: message.CompressionLZ4, forward.Zstd: message.CompressionZstd}

// sendCompressed sends three messages, of which the second is too short to gain.
func sendCompressed(t *testing.T, s forward.Sender, from int, kind forward.Compression) []message.Message {
	t.Helper()
	b := orders(0, spooled(from, from+3))
	b.Compression = kind
	for _, i := range []int{0, 2} {
		b.Messages[i].Body = bytes.Repeat(b.Messages[i].Body, 400)
	}
	if n, err := forwardtest.Send(t.Context(), s, b); n != 3 || err != nil {
		t.Fatalf("accepted %d: %v", n, err)
	}
	return b.Messages
}

func TestPlainSendsCompressByRocketMQsFlags(t *testing.T) {
	fixture.Bubble(t, testPlainSendsCompressByRocketMQsFlags)
}

func testPlainSendsCompressByRocketMQsFlags(t *testing.T) {
	for kind, format := range formats {
		cluster, b := oneQueue(t)
		for i, sent := range sendCompressed(t, rocketMQ(t, cluster, Options{}), 0, kind) {
			m := b.Messages("orders", 0)[i]
			plain, err := message.Decompress(m.SysFlag, m.Body, 1<<20)
			if err != nil || !bytes.Equal(plain, sent.Body) || m.SysFlag != message.Compressed|format || len(m.Body) > 100 {
				t.Errorf("%s, message %d: flag %x, %d bytes, %v", kind, i, m.SysFlag, len(m.Body), err)
			}
		}
		if n := cluster.Requests(protocol.SendBatchMessage); n != 1 {
			t.Errorf("%s: %d batches", kind, n)
		}
	}
}

package upstream

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/natstest"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

var formats = map[Compression]message.SysFlag{LZ4: message.CompressionLZ4, Zstd: message.CompressionZstd}

// sendCompressed sends three messages, of which the second is too short to gain.
func sendCompressed(t *testing.T, s Sender, from int, kind Compression) []message.Message {
	t.Helper()
	b := orders(0, spooled(from, from+3))
	b.Compression = kind
	for _, i := range []int{0, 2} {
		b.Messages[i].Body = bytes.Repeat(b.Messages[i].Body, 400)
	}
	if n, err := s.Send(t.Context(), b); n != 3 || err != nil {
		t.Fatalf("accepted %d: %v", n, err)
	}
	return b.Messages
}

func TestPlainSendsCompressByRocketMQsFlags(t *testing.T) {
	synctest.Test(t, testPlainSendsCompressByRocketMQsFlags)
}

func testPlainSendsCompressByRocketMQsFlags(t *testing.T) {
	for kind, format := range formats {
		cluster, b := oneQueue(t)
		for i, sent := range sendCompressed(t, rocketMQ(t, cluster, RocketMQOptions{}), 0, kind) {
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

func TestNATSCompressesOnlyForReadersThatTakeIt(t *testing.T) {
	natstest.Bubble(t, testNATSCompressesOnlyForReadersThatTakeIt)
}

func testNATSCompressesOnlyForReadersThatTakeIt(t *testing.T) {
	j, from := startJetStream(t), 0
	for kind, format := range formats {
		for _, takes := range []bool{false, true} {
			sent := sendCompressed(t, toNATS(t, j, NATSOptions{Stream: "EDGE", Create: &StreamOptions{}, ReadersDecompress: takes}), from, kind)
			for i, m := range j.messages("EDGE")[from:] {
				flag, name := message.SysFlag(0), ""
				if takes && i != 1 {
					flag, name = message.Compressed|format, string(kind)
				}
				if plain, err := message.Decompress(flag, m.Data, 1<<20); err != nil || !bytes.Equal(plain, sent[i].Body) || m.Header.Get(HeaderEncoding) != name {
					t.Errorf("%s, %v, message %d: %v, %v", kind, takes, i, m.Header, err)
				}
			}
			from += len(sent)
		}
	}
}

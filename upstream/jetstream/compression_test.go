package jetstream

import (
	"bytes"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/natstest"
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

func TestNATSCompressesOnlyForReadersThatTakeIt(t *testing.T) {
	natstest.Bubble(t, testNATSCompressesOnlyForReadersThatTakeIt)
}

func testNATSCompressesOnlyForReadersThatTakeIt(t *testing.T) {
	j, from := startJetStream(t), 0
	for kind, format := range formats {
		for _, takes := range []bool{false, true} {
			sent := sendCompressed(t, toNATS(t, j, Options{Stream: "EDGE", Create: &StreamOptions{}, ReadersDecompress: takes}), from, kind)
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

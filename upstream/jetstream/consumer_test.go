package jetstream

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/fetch"
)

func fetchedWith(header nats.Header) fetch.Message {
	return delivery{&nats.Msg{Header: header}, &nats.MsgMetadata{}}.message("")
}

func TestKnownEncodingBecomesAFlagAndAnUnknownOneAProperty(t *testing.T) {
	for encoding, flag := range map[string]message.SysFlag{
		"zstd": message.Compressed | message.CompressionZstd, "lz4": message.Compressed | message.CompressionLZ4, "br": 0,
	} {
		m := fetchedWith(nats.Header{HeaderEncoding: {encoding}})
		if m.SysFlag != flag || (m.Properties[HeaderEncoding] == encoding) != (flag == 0) {
			t.Errorf("%s has flag %#x and properties %v", encoding, m.SysFlag, m.Properties)
		}
	}
}

func TestUniqueKeyHeaderIsTheMessageID(t *testing.T) {
	m := fetchedWith(nats.Header{nats.MsgIdHdr: {"derived"}, HeaderUniqueKey: {"key"}})
	if m.Properties[message.PropertyUniqueKey] != "key" || m.Properties[HeaderUniqueKey] != "" {
		t.Errorf("properties %v", m.Properties)
	}
}

func FuzzSubjectsOverlapAgreesWithTheServer(f *testing.F) {
	patterns := []string{">", "*", "a", "a.b", "a.c", "a.*", "a.>", "*.b", "a.b.c", "a.*.c"}
	for _, a := range patterns {
		for _, b := range patterns {
			f.Add(a, b)
		}
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		if got := subjectsOverlap(a, b); server.IsValidSubject(a) && server.IsValidSubject(b) && got != server.SubjectsCollide(a, b) {
			t.Errorf("%q and %q: %v", a, b, got)
		}
	})
}

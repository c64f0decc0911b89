package downlink

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream"
)

func arrivalOf(body []byte, header nats.Header) arrival {
	return delivery{&nats.Msg{Data: body, Header: header}, &nats.MsgMetadata{}}.arrival("")
}

func zstdZeros(t *testing.T, size int) arrival {
	t.Helper()
	body, err := message.Compress(message.CompressionZstd, make([]byte, size))
	if err != nil {
		t.Fatal(err)
	}
	return arrivalOf(body, nats.Header{upstream.HeaderEncoding: {"zstd"}})
}

func TestBodyThatCannotBeDecompressedIsStoredAsItCame(t *testing.T) {
	l, stored := testLink(0, func() error { return nil })
	l.o.MaxMessage = 1000
	arrivals := []arrival{
		zstdZeros(t, 1001),
		arrivalOf([]byte("corrupt"), nats.Header{upstream.HeaderEncoding: {"lz4"}}),
		arrivalOf([]byte("unknown"), nats.Header{upstream.HeaderEncoding: {"br"}}),
	}
	if err := l.land(t.Context(), whole, arrivals, clock{}); err != nil {
		t.Fatal(err)
	}
	for i, flag := range []message.SysFlag{compressionFlags["zstd"], compressionFlags["lz4"], 0} {
		if m := (*stored)[i]; !bytes.Equal(m.Body, arrivals[i].Body) || m.SysFlag != flag {
			t.Errorf("message %d has flag %#x and body %q", i, m.SysFlag, m.Body)
		}
	}
	if got := message.ParseProperties((*stored)[2].Encoded)[upstream.HeaderEncoding]; got != "br" {
		t.Errorf("the unknown encoding became %q", got)
	}
}

func TestBatchIsDecompressedInBoundedParts(t *testing.T) {
	l, _ := testLink(0, nil)
	var puts []int
	l.o.Put = func(_ context.Context, _ string, messages []ingest.Message) error {
		puts = append(puts, len(messages))
		return nil
	}
	a := zstdZeros(t, maxPutBytes/2)
	if err := l.land(t.Context(), whole, []arrival{a, a, a}, clock{}); err != nil || len(puts) != 2 || puts[0] != 2 || puts[1] != 1 {
		t.Errorf("stored in parts of %v: %v", puts, err)
	}
}

func TestUniqueKeyHeaderIsTheMessageID(t *testing.T) {
	l, _ := testLink(0, nil)
	a := arrivalOf(nil, nats.Header{nats.MsgIdHdr: {"derived"}, upstream.HeaderUniqueKey: {"key"}})
	if m := l.local(&a, 0, a.stored); m.ID != "key" || bytes.Contains(m.Encoded, []byte(upstream.HeaderUniqueKey)) {
		t.Errorf("id %q, properties %q", m.ID, m.Encoded)
	}
}

func FuzzDecodePositionFile(f *testing.F) {
	encode := func(p position) []byte {
		b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(p.offset)), uint64(p.stored))
		return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	}
	f.Add(encode(position{offset: 7, stored: 1e18}))
	f.Add([]byte("twenty damaged bytes"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if p := decodePositionFile(data); p.known() && !bytes.Equal(encode(p), data) {
			t.Errorf("%x decodes to %+v", data, p)
		}
	})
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

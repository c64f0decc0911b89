package downlink

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/fetch"
	"github.com/sluicemq/sluice/upstream/jetstream"
)

const (
	zstdFlag = message.Compressed | message.CompressionZstd
	lz4Flag  = message.Compressed | message.CompressionLZ4
)

func zstdZeros(t *testing.T, size int) fetch.Message {
	t.Helper()
	body, err := message.Compress(message.CompressionZstd, make([]byte, size))
	if err != nil {
		t.Fatal(err)
	}
	return fetch.Message{Body: body, SysFlag: zstdFlag}
}

func TestBodyThatCannotBeDecompressedIsStoredAsItCame(t *testing.T) {
	l, stored := testLink(0, func() error { return nil })
	l.o.MaxMessage = 1000
	arrivals := []fetch.Message{
		zstdZeros(t, 1001),
		{Body: []byte("corrupt"), SysFlag: lz4Flag},
		{Body: []byte("unknown"), Properties: map[string]string{jetstream.HeaderEncoding: "br"}},
	}
	if err := l.Store(t.Context(), fetch.Whole, arrivals, fetch.Clock{}); err != nil {
		t.Fatal(err)
	}
	for i, flag := range []message.SysFlag{zstdFlag, lz4Flag, 0} {
		if m := (*stored)[i]; !bytes.Equal(m.Body, arrivals[i].Body) || m.SysFlag != flag {
			t.Errorf("message %d has flag %#x and body %q", i, m.SysFlag, m.Body)
		}
	}
	if got := message.ParseProperties((*stored)[2].Encoded)[jetstream.HeaderEncoding]; got != "br" {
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
	if err := l.Store(t.Context(), fetch.Whole, []fetch.Message{a, a, a}, fetch.Clock{}); err != nil || len(puts) != 2 || puts[0] != 2 || puts[1] != 1 {
		t.Errorf("stored in parts of %v: %v", puts, err)
	}
}

func TestUniqueKeyIsTheMessageID(t *testing.T) {
	l, _ := testLink(0, nil)
	a := fetch.Message{ID: "derived", Properties: map[string]string{message.PropertyUniqueKey: "key"}}
	if m := l.local(&a, 0, a.Stored); m.ID != "key" || bytes.Contains(m.Encoded, []byte(jetstream.HeaderUniqueKey)) {
		t.Errorf("id %q, properties %q", m.ID, m.Encoded)
	}
}

func FuzzDecodePositionFile(f *testing.F) {
	encode := func(p fetch.Position) []byte {
		b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(p.Offset)), uint64(p.Stored))
		return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	}
	f.Add(encode(fetch.Position{Offset: 7, Stored: 1e18}))
	f.Add([]byte("twenty damaged bytes"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if p := decodePositionFile(data); p.Known() && !bytes.Equal(encode(p), data) {
			t.Errorf("%x decodes to %+v", data, p)
		}
	})
}

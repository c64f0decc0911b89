package held

import (
	"encoding/base64"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
)

func readingID(i int) string { return fmt.Sprintf("7F000001783069FC23FB%08X%04X", 100*i+i*i%5, i) }

// readings returns a file of readings that came one by one, ten a second, on 20 topics.
func readings(t *testing.T, columnar bool, properties func(i int, body []byte) string) (Content, []message.View) {
	t.Helper()
	rng, records := rand.New(rand.NewPCG(1, 2)), make([]message.View, 800)
	f := File{To: 1 << 20, Compressed: 1, Columnar: columnar}
	for i := range records {
		now := 1790000000000 + int64(100*i+rng.IntN(5))
		body := fmt.Appendf(nil, `{"device": "pump-%02d", "ts": %d, "temp": %.1f, "bar": %.2f, "rpm": %d, "state": "running"}`,
			i%40, now-rng.Int64N(5), 60+4*rng.NormFloat64(), 5+0.3*rng.NormFloat64(), 1400+rng.IntN(101))
		record, err := message.AppendRecord(nil, &message.Message{
			Topic: fmt.Sprint("line-", i%20), Body: body, BornTimestamp: now,
			Properties: []byte(properties(i, body) + "\x02MSG_REGION\x01DefaultRegion\x02TRACE_ON\x01true\x02CLUSTER\x01sluice"),
		}, true)
		fixture.Must(t, err)
		message.Seal(record, int64(i/20), f.Bytes, now+rng.Int64N(2))
		fixture.Must(t, records[i].Reset(record))
		f.Bytes += int64(len(record))
	}
	dir := t.TempDir()
	fixture.Must(t, newSet(t, dir).Put(f, func(add func(*message.View) bool) error {
		for i := range records {
			add(&records[i])
		}
		return nil
	}))
	f = newSet(t, dir).Files()[0]
	data, err := os.ReadFile(filepath.Join(dir, Dir, f.Name()))
	fixture.Must(t, err)
	return f.Content(data), records
}

func withID(i int, _ []byte) string { return "UNIQ_KEY\x01" + readingID(i) }

func TestSpaceOfAReading(t *testing.T) {
	noise := rand.NewChaCha8([32]byte{})
	mark := func(random, sequence int) string {
		var raw [markBytes]byte
		_, _ = noise.Read(raw[:random])
		return fmt.Sprint("\x02SLUICE_SEQ\x01k", base64.RawURLEncoding.EncodeToString(raw[:]), sequence)
	}
	for name, c := range map[string]struct {
		most       int64 // a store adds 20 bytes, and a twentieth
		properties func(i int, body []byte) string
	}{
		"plain":           {18, withID},
		"random id":       {36, func(int, []byte) string { return fmt.Sprintf("UNIQ_KEY\x01%016X%016X", noise.Uint64(), noise.Uint64()) }},
		"SDK":             {36, func(i int, _ []byte) string { return withID(i, nil) + mark(16, i) }},
		"idempotency key": {55, func(i int, _ []byte) string { return withID(i, nil) + mark(32, 0) }},
		"file": {36, func(i int, body []byte) string {
			return fmt.Sprintf("TAIL_OFFSET\x01%d\x02UNIQ_KEY\x01%020X%08X%04X", 103*i, 7, crc32.ChecksumIEEE(body)&math.MaxInt32, uint16(103*i)) + mark(13, 103*i)
		}},
	} {
		content, records := readings(t, true, c.properties)
		if each := content.Size() / content.Records; each > c.most || unreadable(t, content, records) > 0 {
			t.Errorf("%s: %d bytes each, want at most %d, and all readable", name, each, c.most)
		}
	}
}

func TestCandidatesIncludeEveryKey(t *testing.T) {
	for _, state := range []string{"intact", "damaged", "version 1"} {
		c, records := readings(t, state != "version 1", withID)
		if state == "damaged" {
			clear(c.index[:entryLen])
			clear(c.index[2*c.entryLen()+entryLen : 4*c.entryLen()])
		}
		ranges := 0
		for i, v := range records {
			found := false
			for from, to := range c.Candidates(string(v.Topic()), readingID(i)) {
				found, ranges = found || from <= v.PhysicalOffset() && v.PhysicalOffset() < to, ranges+1
			}
			if !found {
				t.Fatalf("%s: record %d is in no range", state, i)
			}
		}
		if state == "intact" && ranges > 2*len(records) || unreadable(t, c, records) > 0 {
			t.Errorf("%s: %d ranges for %d records, which must all be readable", state, ranges, len(records))
		}
	}
}

func FuzzColumns(f *testing.F) {
	f.Add([]byte("0 007 -1.050 99999999999999999999999 a1"), []byte(withID(1, nil)), true)
	f.Add([]byte("\x01\x01\x02\x01x\x18\x00\x00\x19\x00"), []byte("UNIQ_KEY\x02SLUICE_SEQ\x01+\x021"), false)
	f.Fuzz(func(t *testing.T, body, properties []byte, crc bool) {
		appendRecords(nil, body)
		m := message.Message{Topic: "7", Body: body, Properties: properties, BornHost: netip.MustParseAddrPort("[::1]:1")}
		record, err := message.AppendRecord(nil, &m, crc)
		if err != nil || len(record) > 4096 {
			return
		}
		message.Seal(record, 1, 2, 3)
		form, ok := new(columnWriter).encode(append(record, record...))
		if !ok {
			t.Fatal("the form does not yield the records")
		}
		copy(form[len(body)%len(form):], properties)
		appendRecords(nil, form)
	})
}

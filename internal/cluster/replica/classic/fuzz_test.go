package classic

import (
	"bytes"
	"io"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
)

func FuzzLogReader(f *testing.F) {
	f.Add(appendFrame(appendFrame(appendFrame(nil, 7, []byte("abc")), 10, nil), 10, []byte("de")), int64(7))
	f.Add(bytes.Repeat([]byte{0xFF}, 20), int64(-1))
	f.Fuzz(func(t *testing.T, frames []byte, offset int64) {
		r := newLogReader(bytes.NewReader(frames), offset)
		log, err := io.ReadAll(r)
		if err == nil || r.offset-offset != int64(len(log)) || len(log) > max(len(frames)-headerBytes, 0) {
			t.Fatalf("%d bytes of frames gave %d of log, up to offset %d: %v", len(frames), len(log), r.offset, err)
		}
	})
}

func FuzzWholeRecords(f *testing.F) {
	var log apacheLog
	log.add(f, "orders", 0, "first")
	log.add(f, "orders", 1, "second")
	f.Add(log.data, uint16(1000))
	f.Add(message.BlankRecord(log.data, 100), uint16(len(log.data)+100))
	f.Fuzz(func(t *testing.T, data []byte, free uint16) {
		const maxRecord = 500
		n, blank, _ := wholeRecords(data, int64(free), maxRecord)
		total, last := 0, []byte(nil)
		for offset, rec := range records(data[:n], 0) {
			if offset != int64(total) || len(rec) > maxRecord {
				t.Fatalf("a record of %d bytes at %d after %d bytes", len(rec), offset, total)
			}
			total, last = total+len(rec), rec
		}
		if total != n || n > int(free) || blank != (len(last) == message.BlankLen) {
			t.Fatalf("%d of %d bytes in records, %d free, blank %t", total, n, free, blank)
		}
	})
}

package consume

import (
	"bufio"
	"bytes"
	"os"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A MemoryWindow is the end of the log that counts as cached in memory.
type MemoryWindow struct {
	spool *spool.Spool
	size  int64 // bytes of records
}

// NewMemoryWindow returns the window of a spool, sized by the machine's memory.
func NewMemoryWindow(sp *spool.Spool) MemoryWindow {
	return MemoryWindow{spool: sp, size: windowSize()}
}

// HasQueueStart reports whether the message at offset 0 of a queue is in the window.
func (w MemoryWindow) HasQueueStart(queue *spool.Queue) bool {
	var records spool.Records
	defer records.Release()
	if w.spool.Read(queue, 0, spool.Limit{Messages: 1, Bytes: 1}, nil, &records).Status != spool.Found {
		return false
	}
	first := firstLogOffset(&records)
	return first >= 0 && isNearEnd(w.spool, first, w.size)
}

// isNearEnd reports whether fewer than limit bytes of records follow a log offset. The difference of
// two offsets is only an upper bound, because segments may end early.
func isNearEnd(sp *spool.Spool, offset, limit int64) bool {
	end := sp.Durable()
	return end-offset < limit || sp.RecordBytes(offset, end) < limit
}

// firstLogOffset returns the log offset of the first record, or -1 if there is none.
func firstLogOffset(records *spool.Records) int64 {
	first := int64(-1)
	records.Each(func(record []byte) bool {
		if v, err := message.ViewOf(record); err == nil {
			first = v.PhysicalOffset()
		}
		return false
	})
	return first
}

// windowSize returns 40 % of the machine's memory in bytes, as in Apache's broker.
func windowSize() int64 {
	const fallback = 1 << 30
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return fallback
	}
	lines := bufio.NewScanner(bytes.NewReader(text))
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		if len(fields) >= 2 && fields[0] == "MemTotal:" {
			if kib, err := strconv.ParseInt(fields[1], 10, 64); err == nil {
				return kib * 1024 / 10 * 4
			}
		}
	}
	return fallback
}

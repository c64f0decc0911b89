package classic

import (
	"context"
	"fmt"
	"iter"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/record"
)

// wholeRecords returns the length of the whole records that data begins with. data is the log from a
// record boundary on, whose segment has free bytes left. A blank record counts with its header and ends
// the result. An error means that the bytes after the result are not a record of at most maxRecord bytes.
func wholeRecords(data []byte, free int64, maxRecord int) (n int, blank bool, err error) {
	for {
		size, magic, ok := message.Head(data[n:])
		left := free - int64(n)
		switch {
		case !ok:
			return n, false, nil
		case magic == message.MagicBlank && int64(size) == left:
			return n + message.BlankLen, true, nil
		case magic != message.MagicV1 && magic != message.MagicV2,
			size <= message.BlankLen, int(size) > maxRecord, int64(size) > left-message.BlankLen:
			return n, false, fmt.Errorf("no valid record has size %d and magic number %#x with %d bytes left in its segment", size, magic, left)
		case int(size) > len(data)-n:
			return n, false, nil
		}
		n += int(size)
	}
}

// records iterates over whole records, the first of which is at a log offset. A blank record is its header.
func records(data []byte, offset int64) iter.Seq2[int64, []byte] {
	return func(yield func(int64, []byte) bool) {
		for len(data) > 0 {
			size, magic, _ := message.Head(data)
			if magic == message.MagicBlank {
				size = message.BlankLen
			}
			if !yield(offset, data[:size]) {
				return
			}
			data, offset = data[size:], offset+int64(size)
		}
	}
}

// eachRecord calls f with the records that begin in [from, to), committed or not, including blank
// ones. from is a record boundary. A record is valid only during its call.
func eachRecord(ctx context.Context, sp *spool.Spool, from, to int64, f func(offset int64, record []byte)) error {
	var data []byte
	for from < to && ctx.Err() == nil {
		var next int64
		var err error
		if data, next, err = sp.ReadRaw(data[:0], from, frameBytes); err != nil {
			return err
		}
		for offset, rec := range records(data, from) {
			if offset < to {
				f(offset, rec)
			}
		}
		from = next
	}
	return ctx.Err()
}

// lastRecord returns a copy of the last intact message in a log and its offset, or nil if the segment
// of the log's last byte has none.
func lastRecord(ctx context.Context, sp *spool.Spool) (offset int64, last []byte, err error) {
	start, end, _ := sp.Extent()
	if start == end {
		return 0, nil, nil
	}
	from := max(start, end-1-(end-1)%sp.SegmentBytes())
	for q := range sp.Queues() { // saves reading the whole segment
		if e, ok := lastEntry(sp, q); ok {
			from = max(from, e.LogOffset)
		}
	}
	err = eachRecord(ctx, sp, from, end, func(at int64, rec []byte) {
		if v, err := message.ViewOf(rec); err == nil && !record.IsHole(&v) {
			offset, last = at, append(last[:0], rec...)
		}
	})
	return offset, last, err
}

// lastEntry returns the entry of a queue's newest message, if that is readable.
func lastEntry(sp *spool.Spool, q *spool.Queue) (e spool.Entry, ok bool) {
	entries, err := sp.Entries(q, q.Max()-1, 1)
	if err != nil || len(entries) == 0 || entries[0].Gap {
		return e, false
	}
	return entries[0], true
}

package query

import (
	"cmp"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// EachRecord calls f for the records of q in [from, to) that a filter, which may be nil, selects. It skips deleted
// ones. The view is valid during the call.
func EachRecord(sp *spool.Spool, q *spool.Queue, from, to int64, filter spool.Filter, f func(*message.View)) error {
	const batch = 256
	var records spool.Records
	for from < to {
		r := sp.Read(q, from, spool.Limit{Messages: int(min(to-from, batch)), Bytes: 1 << 20}, filter, &records)
		records.Each(func(record []byte) bool {
			if v, err := message.ViewOf(record); err == nil && v.QueueOffset() < to {
				f(&v)
			}
			return true
		})
		err := cmp.Or(r.Err, records.Err())
		records.Release()
		if err != nil || r.Next <= from {
			return err
		}
		from = r.Next
	}
	return nil
}

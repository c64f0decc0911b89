package edge

import (
	"cmp"
	"fmt"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
)

// fingerprint is forward.LedgerOptions.Fingerprint.
func (e *Edge) fingerprint(source forward.Source, offset int64) (fingerprint int64, err error) {
	gone := forward.ErrGone
	if q := e.queue(source); q != nil && source.Spooled() {
		if offset >= q.Max() {
			gone = forward.ErrBeyondEnd
		}
		err = e.each(q, offset, offset+1, func(m *message.Message) { fingerprint, gone = cargo.Fingerprint(m), nil })
		if gone != nil && offset < q.Min() {
			gone = forward.ErrDeleted
		}
		if err == nil && offset >= q.Max() && e.o.Spool.Dispatched() < e.opened {
			err = fmt.Errorf("queue %s/%d is still being made of the log", q.Topic(), q.ID())
		}
	}
	return fingerprint, cmp.Or(err, gone)
}

// each calls f with the messages in [from, to) that are still there, each valid during its call.
// An error means that one of them cannot be read now.
func (e *Edge) each(q *spool.Queue, from, to int64, f func(*message.Message)) error {
	var records spool.Records
	var m message.Message
	for from < to {
		read := e.o.Spool.Read(q, from, spool.Limit{Messages: int(min(to-from, 1024)), Bytes: 1 << 20}, nil, &records)
		var err error
		records.Each(func(record []byte) bool {
			if err = message.Decode(record, &m); err == nil && m.QueueOffset < to {
				m.CopyID = e.CopyAt(m.PhysicalOffset)
				f(&m)
			}
			return err == nil
		})
		err = cmp.Or(err, records.Err(), read.Err)
		records.Release()
		if err != nil {
			return fmt.Errorf("read queue %s/%d at %d: %w", q.Topic(), q.ID(), from, err)
		}
		if read.Next <= from {
			break
		}
		from = read.Next
	}
	return nil
}

package query

import (
	"context"
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// MaxFound bounds the result of a search by key, as maxMsgsNumBatch does in Apache's broker.
const MaxFound = 64

// Find adds the newest messages that match q, at most MaxFound and the oldest first, to into.
// The caller must release into.
func (s *Store) Find(ctx context.Context, q spool.KeyQuery, into *spool.Records) (spool.IndexState, error) {
	q.Max = min(max(q.Max, 1), MaxFound)
	state, err := s.Spool.Find(ctx, q, into)
	if errors.Is(err, spool.ErrNoIndex) {
		err = protocol.Errorf(protocol.SystemError, "this broker keeps no index of keys (store.index is off)")
	}
	return state, err
}

// RecordAt returns a copy of the record at a log offset, as clients read it.
func RecordAt(from *spool.Spool, offset int64) ([]byte, error) {
	var records spool.Records
	defer records.Release()
	err := from.ReadAt(offset, &records)
	record := records.AppendTo(nil)
	if err = errors.Join(err, records.Err()); err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "can not find message by the offset, %d", offset)
	}
	return record, nil
}

// A Location is the place of a message in its topic.
type Location struct {
	Queue  int32
	Offset int64
}

// Visit calls f with the message at a location, and reports whether there is one. The message's body and
// properties are valid only during the call.
func (s *Store) Visit(topic string, at Location, f func(*message.Message)) (found bool, err error) {
	var records spool.Records
	defer records.Release()
	result := s.Spool.Read(s.Spool.LookupQueue([]byte(topic), at.Queue), at.Offset, spool.Limit{Messages: 1}, nil, &records)
	if result.Status == spool.Found && result.Next == at.Offset+1 { // Read skips offsets that have no message
		found, err = true, Each(&records, f)
	}
	if err = errors.Join(err, result.Err); err != nil {
		return false, fmt.Errorf("cannot read offset %d of %s/%d: %w", at.Offset, topic, at.Queue, err)
	}
	return found, nil
}

// Each calls f with each of the records. The message's body and properties are valid only during the call.
func Each(records *spool.Records, f func(*message.Message)) (err error) {
	records.Each(func(record []byte) bool {
		var m message.Message
		if err = message.Decode(record, &m); err == nil {
			f(&m)
		}
		return err == nil
	})
	return errors.Join(err, records.Err())
}

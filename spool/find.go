package spool

import (
	"context"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/keyindex"
)

// A KeyKind selects the keys that a query compares.
type KeyKind int

// The kinds of keys.
const (
	AnyKey    = KeyKind(keyindex.AnyKey)    // the unique key and the message's keys
	UniqueKey = KeyKind(keyindex.UniqueKey) // the unique key
	Tag       = KeyKind(keyindex.Tag)       // the tag
)

// A KeyQuery selects the messages of a topic that have a key.
type KeyQuery struct {
	Topic, Key string
	Kind       KeyKind
	Begin, End int64 // store time in ms, both inclusive; End 0 means no end
	Max        int   // number of messages, at least 1
	// Select, unless nil, must accept a record too before it counts toward Max. The view is valid only during the call.
	Select func(*message.View) bool
}

// An IndexState is the index's position at a query.
type IndexState struct {
	Time   int64 // store time of the newest record, ms
	Offset int64 // all records before this log offset are indexed
}

// Find adds the newest messages that match a query, oldest first, to into, which must be empty. The
// caller must call into.Release. It finds the messages that were committed before the call, unless
// dispatch is more than a second behind or the index is being rebuilt. It compares real keys, not hashes.
func (s *Spool) Find(ctx context.Context, q KeyQuery, into *Records) (IndexState, error) {
	query := keyindex.Query{Topic: q.Topic, Key: q.Key, Kind: keyindex.Kind(q.Kind), Begin: q.Begin, End: q.End, Max: q.Max, Select: q.Select}
	indexed, err := s.index.Find(ctx, query, into)
	return IndexState{Time: s.queues.LastStoreTime(), Offset: indexed}, err
}

package keyindex

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/segment"
)

// ErrNoIndex means that the store has no key index.
var ErrNoIndex = errors.New("the store keeps no key index")

// A Kind selects the keys that a query compares.
type Kind int

// The kinds of keys.
const (
	AnyKey    Kind = iota // the unique key and the message's keys
	UniqueKey             // the unique key
	Tag                   // the tag
)

// A Query selects the messages of a topic that have a key.
type Query struct {
	Topic, Key string
	Kind       Kind
	Begin, End int64 // store time in ms, both inclusive; End 0 means no end
	Max        int   // number of messages, at least 1
	// Select, unless nil, must accept a record too before it counts toward Max.
	Select func(*message.View) bool
}

// Find adds the newest matching messages, oldest first, to into, which must be empty, and returns
// the log offset before which all records are indexed. Run must be running.
func (x *Index) Find(ctx context.Context, q Query, into *commitlog.Records) (indexed int64, err error) {
	if x.files == nil {
		return 0, ErrNoIndex
	}
	if q.End == 0 {
		q.End = math.MaxInt64
	}
	if err := x.await(ctx); err != nil {
		return 0, err
	}
	text := index.AppendKey(nil, []byte(q.Topic), []byte(q.Key))
	if q.Kind == Tag {
		text = index.AppendTag(nil, []byte(q.Topic), []byte(q.Key))
	}
	defer segment.PanicOnFault()()
	found := make(map[int64]bool)
	query := index.Query{Hash: index.Hash(text), Begin: q.Begin, End: q.End, TimeFalls: x.log.ClockStepAt() > x.log.Begin()}
	var readErr error
	visit := func(offset int64) (more bool) {
		if found[offset] {
			return true
		}
		if ok, err := x.addIfMatching(offset, &q, into); ok {
			found[offset] = true
		} else if err != nil && !commitlog.Gone(err) {
			readErr = fmt.Errorf("cannot read the record at %d, which may match: %w", offset, err)
		}
		return readErr == nil && into.Len() < max(q.Max, 1)
	}
	err = x.files.Query(ctx, query, visit)
	// The list is read last, because a copy exists before the entries of its segment go.
	for _, f := range slices.Backward(x.log.Retained().Files()) {
		if f.Compressed > 0 && err == nil && readErr == nil && into.Len() < max(q.Max, 1) {
			err = x.searchCompressed(ctx, f, &q, visit)
		}
	}
	into.Reverse()
	return x.indexed.Load(), cmp.Or(err, readErr)
}

// searchCompressed calls visit with the log offsets of a file's matching records, newest first, until it returns false.
// The file's readers report any damage.
func (x *Index) searchCompressed(ctx context.Context, f held.File, q *Query, visit func(offset int64) bool) error {
	m, err := x.log.Retained().Acquire(f.From)
	if errors.Is(err, held.ErrNoFile) { // deleted just now
		return nil
	}
	if err != nil {
		return err
	}
	defer m.Release()
	for from, to := range m.Candidates(q.Topic, q.Key) {
		var offsets []int64
		m.Each(from, func(v *message.View) bool {
			if v.PhysicalOffset() < to && q.matches(v) {
				offsets = append(offsets, v.PhysicalOffset())
			}
			return v.PhysicalOffset()+int64(v.Size()) < to
		}, func(held.Damage) bool { return true })
		for _, offset := range slices.Backward(offsets) {
			if !visit(offset) {
				return nil
			}
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// await waits up to a second for dispatch, and then until the dispatched records are indexed. It does
// not wait for an index that is being rebuilt.
func (x *Index) await(ctx context.Context) error {
	x.queues.Barrier.CatchUp()
	end := x.queues.Dispatched()
	select {
	case <-x.ready:
	case <-ctx.Done():
		return ctx.Err()
	}
	for x.indexed.Load() < end && x.behind(end) < maxCatchUp {
		x.queues.Progress().Notify()
		x.queried.Notify()
		select {
		case <-x.advanced:
		case <-time.After(batchDelay): // another query took the notification
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	x.advanced.Notify()
	return nil
}

// addIfMatching compares the record's real keys, because the files hold only hashes.
func (x *Index) addIfMatching(offset int64, q *Query, into *commitlog.Records) (ok bool, err error) {
	defer segment.CatchFault(&err)
	var v message.View
	err = x.log.Reader.Record(offset, into, &v)
	if err != nil || !q.matches(&v) || offset < x.queues.DeletedAt(q.Topic) {
		return false, err
	}
	if q.Select != nil && !q.Select(&v) {
		return false, nil
	}
	into.Add(v.Bytes())
	return true, nil
}

func (q *Query) matches(v *message.View) bool {
	if t := v.StoreTimestamp(); t < q.Begin || t > q.End || string(v.Topic()) != q.Topic {
		return false
	}
	equals := func(property string) bool {
		value, ok := message.Property(v.Properties(), property)
		return ok && string(value) == q.Key
	}
	switch q.Kind {
	case Tag:
		return equals(message.PropertyTags)
	case UniqueKey:
		return equals(message.PropertyUniqueKey)
	default:
		keys, _ := message.Property(v.Properties(), message.PropertyKeys)
		return equals(message.PropertyUniqueKey) || !commitlog.EachKey(keys, func(key []byte) bool { return string(key) != q.Key })
	}
}

package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/sluicemq/sluice/internal/forward"
)

// A request is the records that are committed together or, without transactions, sent at once.
type request struct {
	*publisher
	slots       []forward.Slot
	fingerprint int64 // of the last message
	batches     []*batch
	bytes       int
	last        map[partition]*batch

	// While it is prepared.
	topic   string
	state   *topicState
	unkeyed int32 // partition
}

var errLost = fmt.Errorf("%w: Kafka has lost records", forward.ErrRestart)

// Send returns when the outcome is known.
func (r *request) Send() (int, error) {
	if err := r.checkEnds(); err != nil {
		return len(r.slots), err
	}
	if r.transactional {
		return len(r.slots), r.transact()
	}
	return len(r.slots), r.sendPlain()
}

// checkEnds looks for a loss in the request's partitions, if a broker may have had one. Their offsets would show it too,
// but records whose response is lost would fill the place of the missing ones.
func (r *request) checkEnds() error {
	var due []forward.LogID
	for p := range r.last {
		if log := r.d.logOf(p); r.d.unchecked(log, new(r.d.Ledger().Tails().Get(log))) {
			due = append(due, log)
		}
	}
	err := r.d.CheckLogs(r.ctx, due)
	if err == nil && r.transfer.State.LostInPartitions() {
		r.checkOtherPartitions()
		return errLost
	}
	return err
}

func (r *request) checkOtherPartitions() {
	r.d.cluster.breaks.Add(1)
	r.d.checkAllPartitions(r.ctx)
}

func (r *request) Wait() {}

// Settle implements forward.Request. A partition stores all its records of a request or none, so keys stay in order.
func (r *request) Settle() forward.Response { return forward.Response{KeyOrder: true} }

func (r *request) end() int64 { return r.slots[len(r.slots)-1].Offset + 1 }

func (r *request) transact() error {
	d, s := r.d, r.source
	cursor := cursorRecord{name: s.name, next: r.end(), fingerprint: r.fingerprint, topics: r.topics(), producerID: s.id}
	began, ends := time.Now(), d.cluster.ends.Load()
	err := r.stage(&cursor)
	if err == nil {
		forward.Mark(r.slots, forward.Unknown)
		s.table.propose(cursor)
		s.last = lastCommit{cursor, unanswered}
		s.commitEnds.Store(ends + 1)
		r.watch(r.batches)
		err = s.end(r.ctx, d.cluster, true)
	} else if _, broken := errors.AsType[*connError](err); !broken && s.coordinator != "" {
		_ = s.end(r.ctx, d.cluster, false) // lets consumers go on; else the next initialization aborts it
	}
	if hasCode(err, fenced...) {
		err = fmt.Errorf("%w: %w", forward.ErrFenced, err)
		s.distrust()
		if millis := d.transactionMillis.Load(); time.Since(began).Milliseconds() >= int64(millis) {
			d.transactionMillis.CompareAndSwap(millis, min(2*millis, int32(longestTransactionTimeout.Milliseconds())))
		}
	}
	if err != nil {
		return err
	}
	s.table.decide(s.id, cursor.offset, true)
	s.last.outcome = committed
	forward.Mark(r.slots, forward.Stored)
	return nil
}

// topics returns the value for cursorRecord.topics.
func (r *request) topics() string {
	var topics []string
	for _, b := range r.batches {
		topics = append(topics, b.topic)
	}
	slices.Sort(topics)
	return strings.Join(slices.Compact(topics), " ")
}

// stage writes the records and the cursor in a new transaction, and sets the cursor's offset.
func (r *request) stage(cursor *cursorRecord) error {
	d, s := r.d, r.source
	position := &batch{partition: s.table.partition}
	position.add([]byte(cursor.name), cursor.value(), nil, &r.record)
	batches := append(r.batches[:len(r.batches):len(r.batches)], position)
	err := s.begin(r.ctx, d.cluster, batches)
	if err != nil && !hasCode(err, kerr.TopicAuthorizationFailed) {
		if cause := d.forbidden(r.ctx, err); cause != nil {
			d.fallBack(cause)
			return fmt.Errorf("%w: %w", forward.ErrRestart, err)
		}
	}
	if failed := firstFailed(batches); failed != nil {
		return r.diagnose(failed)
	} else if err != nil {
		return err
	}
	lost := r.produce(&s.name, batches, func(b *batch) stamp {
		st := s.stamp(b, r.stamp())
		if b == position {
			st.compression = forward.Uncompressed
		}
		return st
	})
	if failed := firstFailed(batches); failed != nil {
		return r.diagnose(failed)
	}
	// A restored cluster may know the producer's epoch, and yet lack the cursor that this one follows.
	table, err := d.table(r.ctx)
	if cursor.offset = position.end - 1; err == nil && (lost || table != s.table) {
		return errLost
	}
	return err
}

func (r *request) sendPlain() error {
	r.produce(nil, r.batches, func(*batch) stamp { return r.stamp() })
	var stored []*batch
	for _, b := range r.batches {
		status := forward.Refused
		if b.err == nil {
			status, stored = forward.Stored, append(stored, b)
		} else if b.sent && (!isResponse(b.err) || hasCode(b.err, mayBeStored...)) {
			status = forward.Unknown
		}
		for _, i := range b.slots {
			r.slots[i].Status = status
		}
	}
	r.watch(stored)
	if failed := firstFailed(r.batches); failed != nil {
		return r.diagnose(failed)
	}
	return nil
}

// produce sends batches, and reports whether their offsets show that a partition has lost records.
func (r *request) produce(transactionalID *string, batches []*batch, stampOf func(*batch) stamp) (lost bool) {
	ledger, before := r.d.Ledger(), make([]forward.Tail, len(batches))
	for i, b := range batches {
		before[i] = ledger.Tails().Get(r.d.logOf(b.partition))
	}
	wire := r.d.cluster.produce(r.ctx, transactionalID, batches, stampOf)
	r.d.CountWire(wire)
	r.transfer.WireBytes += wire
	for i, b := range batches {
		stated := forward.LogEnd{End: b.end - int64(b.count), Contact: before[i].Contact}
		if b.err == nil && stated.End >= 0 && ledger.Observe(r.d.logOf(b.partition), &before[i], stated) {
			lost = true
		}
	}
	if lost {
		r.checkOtherPartitions()
	}
	return lost
}

// watch has stored batches checked for losses.
func (r *request) watch(batches []*batch) {
	stored := make([]forward.Records, len(batches))
	for i, b := range batches {
		stored[i] = forward.Records{Log: r.d.logOf(b.partition), From: b.end - int64(b.count), To: b.end}
	}
	r.transfer.State.StoredInPartitions(r.d.clusterID(), r.slots[0].Offset, r.end(), stored)
}

// earliestClock is before any date that a host with a set clock can have.
var earliestClock = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// stamp returns the stamp of a batch outside a transaction.
func (r *request) stamp() stamp {
	now := time.Now()
	s := stamp{producerID: -1, epoch: -1, sequence: -1, timestamp: now.UnixMilli(), compression: r.transfer.Compression}
	if now.Before(earliestClock) || now.Before(r.source.untimedUntil) { // retention then goes by the broker's clock
		s.timestamp = noTimestamp
	}
	if r.d.uncompressed.Load() {
		s.compression = forward.Uncompressed
	} else if s.compression == forward.Auto {
		s.compression = forward.Zstd
	}
	return s
}

// diagnose returns the error of a failed batch. If another form of the request can help, it prepares that and
// returns ErrRestart.
func (r *request) diagnose(b *batch) error {
	s, current := r.source, r.stamp()
	s.table = nil // the next transaction needs new sequence numbers
	switch {
	case hasCode(b.err, kerr.InvalidTimestamp) && current.timestamp != noTimestamp:
		s.untimedUntil = time.Now().Add(time.Hour)
		r.d.o.Logger.Warn("Kafka rejects the time of this host, so records get no timestamp for an hour", "error", b.err)
	case hasCode(b.err, kerr.UnsupportedCompressionType, kerr.UnsupportedForMessageFormat) && !r.d.uncompressed.Swap(true):
	case b.topic == CursorTopic:
		return b.err
	case hasCode(b.err, kerr.TopicAuthorizationFailed):
		return r.d.denied(b.err)
	case hasCode(b.err, tooLarge...) && b.count > 1:
		s.batchBytes = min(s.batchBytes, len(b.records)/2)
	case hasCode(b.err, tooLarge...), hasCode(b.err, kerr.InvalidRecord):
		return &forward.RejectedError{Reason: b.err.Error()}
	default:
		return b.err
	}
	return fmt.Errorf("%w: %w", forward.ErrRestart, b.err)
}

package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A request is the records that are committed together or, without transactions, sent at once.
type request struct {
	*publisher
	slots       []forward.Slot
	fingerprint int64 // of the last message
	batches     []*batch
	bytes       int
	last        map[partition]*batch

	// Without transactions.
	messages []message.Message // all that remain of the core's batch
	session  *session
	retry    *retry

	// Of a trial at which a broker that is up has closed the connection.
	tried       bool
	closedAfter time.Duration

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
	if err := r.borrowTimes(); err != nil {
		return len(r.slots), err
	}
	if r.transfer.Probe {
		return len(r.slots), r.probe()
	}
	if r.transactional {
		err := r.transact()
		r.transfer.State.Uncommitted = err != nil
		return len(r.slots), r.fallBackAfter(err)
	}
	if len(r.retry.unanswered) > 0 {
		return len(r.slots), r.resend()
	}
	return len(r.slots), r.sendIdempotent()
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
	r.transfer.State.AwaitOthersLosses(r.ctx)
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

// Settle implements forward.Request. A partition stores all its records of a request or none, so keys stay in order,
// unless a probe has overtaken them.
func (r *request) Settle() forward.Response {
	return forward.Response{KeyOrder: r.first >= r.source.probed}
}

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
		r.watch()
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
	err := r.write(append(slices.Clip(r.batches), position))
	if err != nil {
		return err
	}
	// A restored cluster may know the producer's epoch, and yet lack the cursor that this one follows.
	table, err := d.table(r.ctx)
	if cursor.offset = position.end - 1; err == nil && table != s.table {
		return errLost
	}
	return err
}

// write sends batches in a new transaction, which it leaves open.
func (r *request) write(batches []*batch) error {
	s := r.source
	err := s.begin(r.ctx, r.d.cluster, batches)
	if firstFailed(batches) != nil {
		return r.diagnose(batches)
	} else if err != nil {
		return err
	}
	for _, b := range batches {
		b.stamp = s.stamp(b, r.stamp(b))
	}
	lost := r.produce(&s.name, batches)
	if firstFailed(batches) != nil {
		return r.diagnose(batches)
	} else if lost {
		return errLost
	}
	return nil
}

// produce sends batches, and reports whether their offsets show that a partition has lost records.
func (r *request) produce(transactionalID *string, batches []*batch) (lost bool) {
	ledger := r.d.Ledger()
	for _, b := range batches {
		if b.before == nil { // the offset of a repeat is that of its first copy
			b.before = new(ledger.Tails().Get(r.d.logOf(b.partition)))
		}
	}
	c := r.d.cluster
	wire := 0
	rest := batches
	if r.transfer.Trial { // without the cursor, so that a close concerns the record
		wire = c.produce(r.ctx, transactionalID, r.batches, r.startTrial)
		rest = batches[len(r.batches):]
	}
	if !r.tried {
		wire += c.produce(r.ctx, transactionalID, rest, c.start)
	}
	r.d.CountWire(wire)
	r.transfer.WireBytes += wire
	for _, b := range batches {
		stated := forward.LogEnd{End: b.start(), Contact: b.before.Contact}
		if b.err == nil && stated.End >= 0 && ledger.Observe(r.d.logOf(b.partition), b.before, stated) {
			lost = true
		}
	}
	if lost {
		r.checkOtherPartitions()
	}
	return lost
}

// watch has the stored batches checked for losses.
func (r *request) watch() {
	var stored []forward.Records
	for _, b := range r.batches {
		if b.err == nil && b.start() >= 0 {
			stored = append(stored, forward.Records{Log: r.d.logOf(b.partition), From: b.start(), To: b.end})
		}
	}
	r.transfer.State.StoredInPartitions(r.d.clusterID(), r.slots[0].Offset, r.end(), stored)
	if r.transfer.State.LostInPartitions() {
		r.d.AuditNow()
	}
}

// stamp returns the stamp of a batch without a producer id.
func (r *request) stamp(b *batch) stamp {
	s := stamp{sequence: sequence{-1, -1, -1}, compression: r.d.compression(r.transfer.Compression)}
	s.timestamp, s.timeSource = r.d.substitutes.timestamp(b.partition)
	if b.topic == CursorTopic {
		s.compression = forward.Uncompressed
	}
	return s
}

// compression returns what the cluster gets for a stream's setting.
func (d *Driver) compression(c forward.Compression) forward.Compression {
	switch {
	case d.uncompressed.Load():
		return forward.Uncompressed
	case c == forward.Auto: // Kafka's consumers decompress a batch themselves, so unlike at Apache RocketMQ or JetStream they see no difference
		return forward.Zstd
	}
	return c
}

// diagnose returns the error of the first failed batch. If another form of the request can help, it prepares that and
// returns ErrRestart.
func (r *request) diagnose(batches []*batch) error {
	s, b := r.source, firstFailed(batches)
	s.table = nil // the next transaction needs new sequence numbers
	switch {
	case hasCode(b.err, kerr.InvalidTimestamp) && b.stamp.timestamp != noTimestamp:
		r.d.o.Logger.Warn("Kafka refuses a timestamp; replacing this host's time", "error", b.err)
		if err := r.replaceTimes(batches); err != nil {
			return err
		}
	case hasCode(b.err, kerr.UnsupportedCompressionType, kerr.UnsupportedForMessageFormat) && !r.d.uncompressed.Swap(true):
	case b.sequence != nil && hasCode(b.err, kerr.ClusterAuthorizationFailed, kerr.UnsupportedForMessageFormat, kerr.UnsupportedVersion, kerr.InvalidRequest):
		r.d.unsequenced.Store(&idempotenceRefusal{b.err, time.Now()})
	case b.sequence != nil && b.stamp.next > 0 && hasCode(b.err, outOfSequence...): // the next batch gets another sequence
	case b.topic == CursorTopic:
		return b.err
	case hasCode(b.err, kerr.TopicAuthorizationFailed):
		return r.d.denied(b.err)
	case hasCode(b.err, tooLarge...) && b.count > 1:
		s.batchBytes = min(s.batchBytes, len(b.records)/2)
	case hasCode(b.err, tooLarge...), hasCode(b.err, kerr.InvalidRecord):
		return &forward.RejectedError{Reason: b.err.Error()}
	default:
		return r.closeOf(b)
	}
	return fmt.Errorf("%w: %w", forward.ErrRestart, b.err)
}

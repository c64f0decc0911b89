package commitlog

import (
	"fmt"
	"math"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
)

// recordOverhead is how many bytes a record may have in addition to MaxMessageBytes.
const recordOverhead = 64 << 10

// A Batch collects encoded records for Append. One goroutine uses it at a time; once it has grown,
// reusing it allocates nothing. The zero value is ready.
//
// Entries with the same group number are stored in one segment, all of them or none.
type Batch struct {
	buf      []byte // the records, back to back
	entries  []entry
	groups   int32
	failures map[int32]error // the latest of each group
	open     openGroup
	end      int64
	reserve  Reserve
	marked   bool // by Log.Mark
	keys     KeyScanner
	light    []lightOffset
	member   member

	callerFlushes bool
}

// An openGroup is the start of the group between BeginGroup and EndGroup.
type openGroup struct {
	active       bool
	entry, bytes int
}

// An entry takes 48 bytes, which counts in a batch of 100,000 tiny messages. So it does not repeat
// the offsets and the store time of its record.
type entry struct {
	target     *Target
	start, end int // in Batch.buf
	group      int32
	queued     bool // false for half messages and rollbacks, which take no queue offset
	sealed     bool // the record has its offsets; false again after a failure
	summarized bool // false if followers must read the record from the log
	keyCount   int8 // this and the next two fields are as in Summary
	hashes     [summaryKeys]int32
	tagsCode   int32
}

// A Result is the outcome of appending one message.
type Result struct {
	PhysicalOffset int64 // position in the commit log, in bytes
	QueueOffset    int64 // position in the queue
	StoreTimestamp int64 // ms since 1970
	Err            error // why the message was not stored, or nil
}

// Reset empties the batch, cancels its reserve and keeps its memory.
func (b *Batch) Reset() {
	b.dropFrom(0, 0)
	b.groups, b.failures, b.open, b.end, b.reserve, b.marked = 0, nil, openGroup{}, 0, NoReserve, false
	b.callerFlushes = false
}

// Grow allocates space for further messages whose records have the given bytes in total, and for
// the padding that Append adds.
func (b *Batch) Grow(messages, bytes int) {
	const maxDoubled = 512 << 10
	bytes += len(padding)
	if bytes > cap(b.buf)-len(b.buf) && cap(b.buf) <= maxDoubled {
		bytes = max(bytes, 2*cap(b.buf)-len(b.buf)) // the runtime's steps of a quarter leave four times the garbage
	}
	b.entries, b.buf = slices.Grow(b.entries, messages), slices.Grow(b.buf, bytes)
}

// dropFrom removes the entries from index first on, whose records begin at byte start.
func (b *Batch) dropFrom(first, start int) {
	for len(b.light) > 0 && b.light[len(b.light)-1].entry >= first {
		b.light[len(b.light)-1] = lightOffset{}
		b.light = b.light[:len(b.light)-1]
	}
	clear(b.entries[first:])
	b.entries, b.buf = b.entries[:first], b.buf[:start]
}

// SetReserve lets the batch use space beyond the limit. It also lifts MaxMessageBytes for the
// messages added next, because they were accepted once before.
func (b *Batch) SetReserve(r Reserve) { b.reserve = r }

// LeaveFlushToCaller keeps appends of the batch from starting the background flush, whose timer wakes an idle process even
// after it is stopped. The caller must then flush the batch or call FlushSoon. Reset cancels it.
func (b *Batch) LeaveFlushToCaller() { b.callerFlushes = true }

// Len returns the number of messages.
func (b *Batch) Len() int { return len(b.entries) }

// Size returns the bytes of all records.
func (b *Batch) Size() int { return len(b.buf) }

// Record returns the target and the record size of message i.
func (b *Batch) Record(i int) (t *Target, size int) {
	e := &b.entries[i]
	return e.target, e.end - e.start
}

// Result returns the outcome of appending message i.
func (b *Batch) Result(i int) Result {
	e := &b.entries[i]
	if !e.sealed {
		return Result{Err: b.failures[e.group]}
	}
	queueOffset, physicalOffset, storeTime := message.SealedFields(b.buf[e.start:e.end])
	return Result{PhysicalOffset: physicalOffset, QueueOffset: queueOffset, StoreTimestamp: storeTime}
}

// Offsets returns the log offset and the queue offset of message i, which mean nothing unless it was stored.
func (b *Batch) Offsets(i int) (physical, queue int64) {
	queue, physical, _ = message.SealedFields(b.buf[b.entries[i].start:])
	return physical, queue
}

// End returns the log offset after the last stored message, or 0 if none was stored.
func (b *Batch) End() int64 { return b.end }

// BeginGroup starts a group: the messages added until EndGroup are stored next to each other in one
// segment, all of them or none. Groups do not nest.
func (b *Batch) BeginGroup() { b.open = openGroup{true, len(b.entries), len(b.buf)} }

// EndGroup completes the group and returns the index of its first message. If err is not nil, or the
// group does not fit into a segment, it removes the group and returns the error.
func (b *Batch) EndGroup(err error) (first int, _ error) {
	g := b.open
	b.open = openGroup{}
	if err == nil && g.entry+1 < len(b.entries) { // Add has checked a single record
		if size, limit := len(b.buf)-g.bytes, b.segmentBytes(); int64(size)+markerLen > limit {
			err = fmt.Errorf("%w: group of %d bytes, segments have %d", ErrTooLarge, size, limit)
		}
	}
	if err != nil {
		b.dropFrom(g.entry, g.bytes)
		return 0, err
	}
	b.groups++
	return g.entry, nil
}

// Join makes all messages one group. If they do not fit into a segment, it returns ErrTooLarge and changes nothing.
func (b *Batch) Join() error {
	if len(b.entries) == 0 {
		return nil
	}
	if limit := b.segmentBytes(); int64(len(b.buf))+markerLen > limit {
		return fmt.Errorf("%w: %d messages of %d bytes together, segments have %d", ErrTooLarge, len(b.entries), len(b.buf), limit)
	}
	for i := range b.entries {
		b.entries[i].group = 0
	}
	b.groups = 1
	return nil
}

func (b *Batch) segmentBytes() int64 { return b.entries[0].target.log.o.SegmentBytes }

// Add encodes m for t's queue and returns its index. It keeps no reference to m, and adds nothing on error.
func (b *Batch) Add(t *Target, m *message.Message) (int, error) { return b.AddScanned(t, m, nil) }

// AddScanned is Add for a caller that has found the keys of m. If keys is nil, it scans the properties itself.
func (b *Batch) AddScanned(t *Target, m *message.Message, keys *Keys) (int, error) {
	o := &t.log.o
	limit := o.MaxMessageBytes
	if b.reserve != NoReserve {
		limit = math.MaxInt32 - recordOverhead
	}
	if len(m.Body) > limit {
		return 0, fmt.Errorf("%w: body of %d bytes, at most %d", ErrTooLarge, len(m.Body), limit)
	}
	topic, id := t.queue.Topic(), t.queue.ID()
	if !t.valid {
		return 0, fmt.Errorf("%w: %q queue %d", ErrBadTopic, topic, id)
	}
	if m.Topic != topic || m.QueueID != id || !m.StoreHost.IsValid() {
		c := *m
		if c.Topic, c.QueueID = topic, id; !c.StoreHost.IsValid() {
			c.StoreHost = o.StoreHost
		}
		m = &c
	}
	start := len(b.buf)
	buf, err := message.AppendRecord(b.buf, m, !o.PlainRecords)
	if err != nil {
		return 0, fmt.Errorf("append to %s: %w", topic, err)
	}
	if size := len(buf) - start; size > limit+recordOverhead || int64(size)+markerLen > o.SegmentBytes {
		return 0, fmt.Errorf("%w: record of %d bytes", ErrTooLarge, size)
	}
	b.buf = buf
	b.entries = append(b.entries, entry{})
	e := &b.entries[len(b.entries)-1]
	e.target, e.start, e.end, e.group, e.queued = t, start, len(buf), b.groups, Queued(m.SysFlag)
	b.summarize(e, m, keys, o.IndexKeys)
	if match := t.log.Mark.Load(); match != nil && (*match)(m.Properties) {
		b.marked = true
	}
	if !b.open.active {
		b.groups++
	}
	return len(b.entries) - 1, nil
}

// Queued reports whether a record with these flags has a consume queue entry. Half messages and rollbacks have none.
func Queued(flag message.SysFlag) bool {
	tx := flag.Transaction()
	return tx == 0 || tx == message.TransactionCommit
}

// summarize fills in the fields of e that go into its Summary. A message on a delay level gets
// none, because its tags code depends on its store time.
func (b *Batch) summarize(e *entry, m *message.Message, keys *Keys, indexKeys bool) {
	if e.summarized = m.Topic != message.TopicSchedule; !e.summarized {
		return
	}
	switch {
	case indexKeys && keys != nil:
		b.keys.set(m.Topic, keys)
	case indexKeys:
		ScanKeys(&b.keys, m.Topic, m.Properties)
	case keys != nil:
		b.keys.setTags(keys.Tags)
	default:
		tags, _ := message.Property(m.Properties, message.PropertyTags)
		b.keys.setTags(tags)
	}
	e.tagsCode = int32(b.keys.TagsCode)                         // a 32-bit hash
	if m.SysFlag.Transaction() != message.TransactionRollback { // a rollback is never indexed
		e.keyCount = b.keys.copyHashes(&e.hashes)
	}
}

// groupEnd returns the index after the group that contains entry i.
func (b *Batch) groupEnd(i int) int {
	group := b.entries[i].group
	for i < len(b.entries) && b.entries[i].group == group {
		i++
	}
	return i
}

func (b *Batch) fail(from, to int, err error) {
	if b.failures == nil {
		b.failures = map[int32]error{}
	}
	for i := from; i < to; i++ {
		e := &b.entries[i]
		e.sealed, b.failures[e.group] = false, err
	}
}

package jetstream

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/upstream/forward"
)

// Limits of all lookups after one failure. Beyond them, messages are sent again.
const (
	maxReads = 1 << 16
	// maxWastedBytes bounds the messages that no queue of this edge is looking for.
	maxWastedBytes = 512 << 10
	// maxOptionalBytes bounds all messages while the stream remembers their ids.
	maxOptionalBytes = 64 << 10
	// maxOptionalTime bounds one lookup in that case.
	maxOptionalTime = 5 * time.Second
	// readerLife is the pause between lookups after which the reads are dropped and the limits are reset.
	readerLife = time.Minute
)

var errReadLimit = errors.New("the lookups have read too much")

// A record is what a lookup keeps of a stored message.
type record struct {
	sequence uint64
	time     int64 // in Unix milliseconds
	size     int   // of the response

	batch  uint64 // hash of the id of its atomic batch
	place  uint64 // in that batch, from 1; 0 outside one
	commit bool

	ownEdge bool // the other fields are valid only then
	topic   string
	queue   int
	offset  int64
	digest  uint64
}

func newRecord(m *storedMessage, edge string) record {
	h := m.header
	r := record{
		sequence: m.Sequence, time: m.Time.UnixMilli(), size: m.size(),
		batch: xxhash.Sum64String(h.Get(headerBatchID)), commit: h.Get(headerBatchCommit) != "",
	}
	r.place, _ = strconv.ParseUint(h.Get(headerBatchSequence), 10, 64) // 0 outside a batch
	if h.Get(forward.PropertyEdge) == edge && len(h.Get(HeaderTopic)) <= maxTopicInRecord {
		_, err := fmt.Sscanf(h.Get(HeaderOrigin), "%d/%d/", &r.queue, &r.offset)
		r.ownEdge, r.topic, r.digest = err == nil, strings.Clone(h.Get(HeaderTopic)), digestOf(h)
	}
	return r
}

// maxTopicInRecord is above the length of any topic.
const maxTopicInRecord = 512

// digestOf returns a hash of the headers that tell the messages of one queue apart.
func digestOf(h nats.Header) uint64 {
	return xxhash.Sum64String(h.Get(natsjs.MsgIDHeader) + " " + h.Get(HeaderOrigin) + " " + h.Get(HeaderCopy))
}

// continues reports whether r is in the atomic batch of first. A stream stores a batch at consecutive sequences.
func (r record) continues(first record) bool {
	return first.place > 0 && r.batch == first.batch && r.place-first.place == r.sequence-first.sequence
}

// A readKey selects the first message of a subject from a sequence on, or else from a time on.
type readKey struct {
	subject string
	from    uint64
	time    int64 // in Unix milliseconds
}

// A read is one request for a stored message. Its result is valid once done is closed.
type read struct {
	record
	err  error
	done chan struct{}
}

// A reader lets the lookups of a connection share their reads and limits. Its mutex is a leaf.
type reader struct {
	mu            sync.Mutex
	generation    uint64
	used          time.Time
	reads         map[readKey]*read
	bytes, wasted int
}

// renew drops the reads if they are old or of another generation.
func (r *reader) renew(generation uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.generation != generation || time.Since(r.used) > readerLife {
		r.generation, r.reads, r.bytes, r.wasted = generation, nil, 0, 0
	}
}

// join returns the read for a key. If it is new, the caller must call finish.
func (r *reader) join(key readKey, optional bool) (joined *read, isNew bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if joined = r.reads[key]; joined != nil {
		r.used = time.Now()
		return joined, false, nil
	}
	if len(r.reads) >= maxReads || r.wasted >= maxWastedBytes || optional && r.bytes >= maxOptionalBytes {
		return nil, false, errReadLimit
	}
	if r.reads == nil {
		r.reads = map[readKey]*read{}
	}
	joined = &read{done: make(chan struct{})}
	r.reads[key], r.used = joined, time.Now()
	return joined, true, nil
}

// finish counts a read. It keeps no failure, and thus no end of the subject, which may move.
func (r *reader) finish(key readKey, done *read, wanted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bytes, r.used = r.bytes+done.size, time.Now(); !wanted {
		r.wasted += done.size
	}
	if done.err != nil {
		delete(r.reads, key)
	}
	close(done.done)
}

// read returns a message of the lookup's subject.
func (l *lookup) read(key readKey) (record, error) {
	key.subject = l.subject
	r, isNew, err := l.c.reader.join(key, l.remembered)
	if err != nil {
		return record{}, err
	}
	if isNew {
		r.record, r.err = l.fetch(key)
		l.c.reader.finish(key, r, l.wants(r.record))
	}
	<-r.done
	return r.record, r.err
}

func (l *lookup) fetch(key readKey) (record, error) {
	request := messageRequest{Sequence: key.from, Subject: key.subject}
	if key.from == 0 {
		request.Time = time.UnixMilli(key.time).UTC()
	}
	m, err := l.c.message(l.ctx, l.stream, request)
	if err != nil {
		return record{}, err
	}
	if m.Sequence < key.from || m.Subject != key.subject {
		return record{}, fmt.Errorf("asked for %s from sequence %d, and got %s at %d", key.subject, key.from, m.Subject, m.Sequence)
	}
	return newRecord(m, l.edge), nil
}

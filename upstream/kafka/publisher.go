package kafka

import (
	"context"
	"errors"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/template"
)

// HeaderBorn is when the producer made the message, in Unix milliseconds. The record's timestamp is the time of
// forwarding, because retention would delete an old backlog at once.
const HeaderBorn = "SLUICE_BORN"

const (
	// maxProduceBytes bounds the batches of one produce request. With its header, that stays below 1,000,000 bytes, and so
	// below the brokers' default message.max.bytes and the request limit of Azure Event Hubs.
	maxProduceBytes = 990_000
	// maxRequestBytes bounds the records of one request, whose bodies may have been compressed in the spool.
	maxRequestBytes = 8 << 20
	// recordOverhead bounds what a record takes besides its key, value and headers.
	recordOverhead = 32
)

// A publisher sends one batch of the core.
type publisher struct {
	d             *Driver
	ctx           context.Context
	transfer      *forward.Transfer
	source        *source
	transactional bool
	abortErr      error // see abortAbandoned
	first         int64 // offset of the first message that remains, which a probe overtakes

	topicName, headers, record []byte // reused for each message
}

// Open implements forward.Driver.
func (d *Driver) Open(ctx context.Context, t *forward.Transfer) forward.Publisher {
	return &publisher{d: d, ctx: ctx, transfer: t, source: d.source(t.Source), abortErr: d.abortAbandoned(ctx)}
}

func (p *publisher) Connect(ms []message.Message) (forward.Caps, error) {
	p.first = ms[0].QueueOffset
	// No cursor knows of the messages that have gone without a transaction.
	p.transactional = p.d.transactional() && len(p.d.session().retryOf(p.transfer.State, p.first).messages) == 0
	if p.transactional {
		err := p.resume()
		cause := p.d.forbidden(p.ctx, err)
		if cause == nil {
			return forward.Caps{Dedup: forward.DedupCursor, DryRuns: true}, err
		}
		p.d.fallBack(cause)
		p.transactional = false
	}
	return forward.Caps{Dedup: forward.DedupNone, Probes: true}, p.abortErr
}

// resume opens the source's cursor unless the State has a valid one.
func (p *publisher) resume() error {
	st := p.transfer.State
	table, err := p.d.table(p.ctx)
	if err != nil || st.Ticket != 0 && p.source.table == table && !p.source.unconfirmed(p.d.cluster.pool) {
		return err
	}
	cursor, err := p.d.open(p.ctx, p.source, &st.Note)
	if err == nil {
		p.transfer.Resume(p.d.site, &cursor)
	}
	return err
}

// Prepare makes records of the messages up to the first that cannot join them. Unanswered batches go first,
// in a request of their own.
func (p *publisher) Prepare(ms []message.Message, slots []forward.Slot) (forward.Request, error) {
	r := &request{publisher: p, last: map[partition]*batch{}}
	if !p.transactional {
		r.messages, r.session = ms, p.d.session()
		r.retry = r.session.retryOf(p.transfer.State, p.first)
		r.retry.recall(ms, slots)
		if len(r.retry.unanswered) > 0 && !p.transfer.Probe {
			r.slots, r.batches = slots[:1], r.retry.unanswered
			for _, b := range r.batches {
				r.last[b.partition] = b
			}
			return r, nil
		}
	}
	for i := range ms {
		if slots[i].Remembered && !p.transactional {
			r.slots = slots[:i+1]
			continue
		}
		if r.bytes >= maxRequestBytes {
			break
		}
		added, more, err := r.add(&ms[i], i)
		if err != nil && i == 0 {
			return nil, err
		}
		if added {
			r.slots, r.fingerprint = slots[:i+1], cargo.Fingerprint(&ms[i])
		}
		if !more {
			break
		}
	}
	return r, nil
}

// add makes a record of the request's ith message, unless it must wait for the next request. more means that others
// may follow it.
func (r *request) add(spooled *message.Message, i int) (added, more bool, err error) {
	m, err := r.transfer.Export(spooled)
	if err != nil {
		return false, false, err
	}
	key := r.transfer.KeyOf(m)
	at, err := r.partitionOf(m, key)
	if err != nil {
		return false, false, err
	}
	r.headers = message.AppendPropertiesIf(r.headers[:0], m.Properties, func(name []byte) bool { return string(name) != HeaderBorn })
	r.headers = message.AppendProperty(r.headers, HeaderBorn, strconv.FormatInt(m.CorrectedBornTime(), 10))
	size := len(key) + len(m.Body) + len(r.headers) + len(r.headers)/4 + recordOverhead
	// A record that the broker may find too large goes alone, so that its rejection aborts no others.
	alone := size > r.source.batchBytes
	b := r.last[at]
	full := b != nil && len(b.records)+size > r.source.batchBytes
	// Outside a transaction, a partition's second batch could be stored after its first has failed.
	if i > 0 && alone || full && !r.transactional {
		return false, false, nil
	}
	if b == nil || full {
		b = &batch{partition: at}
		r.last[at], r.batches = b, append(r.batches, b)
	}
	b.add(key, m.Body, r.headers, &r.record)
	b.slots, r.bytes = append(b.slots, i), r.bytes+size
	return true, !alone, nil
}

// partitionOf keeps the messages of a local queue that have no key in one partition.
func (r *request) partitionOf(m *message.Message, key []byte) (partition, error) {
	var err error
	if r.topicName, err = r.d.topic.AppendAddress(r.topicName[:0], m, appendTopicPart); err != nil {
		return partition{}, &forward.RejectedError{Reason: err.Error()}
	}
	if r.state == nil || r.topic != string(r.topicName) {
		r.topic, r.state = string(r.topicName), nil
		if err := template.CheckKafkaTopic(r.topic); err != nil {
			return partition{}, &forward.RejectedError{Reason: err.Error()}
		} else if r.topic == CursorTopic {
			return partition{}, &forward.RejectedError{Reason: "the topic " + CursorTopic + " is reserved"}
		}
		state, err := r.d.cluster.topic(r.ctx, r.topic, true)
		_, missing := errors.AsType[*missingError](err)
		if (missing || hasCode(err, kerr.InvalidTopicException)) && r.d.topic.VariesInQueue() {
			return partition{}, &forward.RejectedError{Reason: err.Error()} // else one message could block its queue
		} else if hasCode(err, kerr.TopicAuthorizationFailed) {
			return partition{}, r.d.denied(err)
		} else if err != nil {
			return partition{}, err
		}
		spread := crc32.ChecksumIEEE([]byte(r.d.Ledger().Edge()))>>1 + uint32(r.transfer.Source.Queue)
		r.state, r.unkeyed = state, int32(spread%uint32(len(state.leaders)))
	}
	if key == nil {
		return partition{r.topic, r.unkeyed}, nil
	}
	return partition{r.topic, partitionOfKey(key, len(r.state.leaders))}, nil
}

// denied returns the error of a message to a topic that the user may not write to.
func (d *Driver) denied(err error) error {
	if !d.topic.VariesInQueue() { // no message can be at fault
		return err
	}
	return &forward.SuspectError{Err: err, Settings: "topic and the user's rights", Definite: true, Exact: true}
}

// appendTopicPart appends a value with _ for each character that Kafka does not allow in a topic.
func appendTopicPart(dst []byte, value string) []byte {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	for _, c := range value {
		if !strings.ContainsRune(allowed, c) {
			c = '_'
		}
		dst = append(dst, byte(c))
	}
	return dst
}

func (p *publisher) Close() {}

func (p *publisher) Explain(err error) error {
	if forward.Rejection(err) != nil {
		return err
	}
	if !errors.Is(err, forward.ErrRestart) && !isDefinite(err) { // the metadata may be from a stale broker
		p.d.cluster.rotate()
	}
	_, broken := errors.AsType[*connError](err)
	_, closed := errors.AsType[*forward.ClosedError](err)
	if hasCode(err, outdated...) || broken && !closed && !errors.Is(err, forward.ErrUnanswered) {
		return &forward.StaleError{Err: err}
	}
	return err
}

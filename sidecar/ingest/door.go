package ingest

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A Door is the beginning of the Path for one protocol. Its methods are safe for concurrent use,
// and their errors are or wrap a *protocol.Error.
type Door struct {
	name  string
	o     *Options
	rules atomic.Pointer[rules]

	messages, bytes, limited, denied atomic.Int64
	figures                          atomic.Pointer[func() Figures]
	rejections                       *rejections // a pointer, so that the type stays comparable
}

// Stored says where a message stands, and which level it has reached.
type Stored = broker.PutResult

// A draft is the messages of one Put in the engine's form.
type draft struct {
	messages   []message.Message
	properties []byte // of all of them
	scratch    []byte
	bytes      int64          // of the bodies
	marks      []landing.Mark // of all messages; empty if none has one

	keyed []int    // indexes of the messages that have an ordering key
	keys  [][]byte // their keys
	ids   []int32  // their queues
}

var drafts = sync.Pool{New: func() any { return new(draft) }}

// Put stores messages of one topic, all or none, and returns when they have reached the level of
// their stream. It keeps nothing of its arguments. See Permanent and RetryAfter for its errors.
func (d *Door) Put(ctx context.Context, c Client, topic string, messages []Message) ([]Stored, error) {
	return d.put(ctx, c, topic, messages, nil)
}

// put implements Put. origins is nil unless another sidecar has forwarded the messages, and names the queue of each there.
func (d *Door) put(ctx context.Context, c Client, topic string, messages []Message, origins [][]byte) ([]Stored, error) {
	if err := message.ValidateTopic(topic); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	if err := d.MaySend(c, topic); err != nil || len(messages) == 0 {
		return nil, err
	}
	if topic == streams.GapTopic && origins == nil && !isFetched(messages[0].Encoded) {
		return nil, d.deny(errGapTopic)
	}
	t := drafts.Get().(*draft)
	defer func() { clear(t.messages); drafts.Put(t) }()
	keyProperty, keyField := d.o.orderingKey(topic)
	if err := t.fill(messages, keyField, d.o.now().UnixMilli()); err != nil {
		return nil, err
	}
	if origins != nil {
		if err := d.screenForwarded(topic, t); err != nil {
			return nil, err
		}
	}
	if err := d.checkAllRelayed(t); err != nil {
		return nil, err
	}
	if err := d.mayReachLightQueues(c, t.messages); err != nil {
		return nil, err
	}
	if err := d.o.suspended(); err != nil {
		return nil, err
	}
	if err := d.limit(d.rules.Load(), &c, int64(len(messages)), t.bytes); err != nil {
		return nil, err
	}
	if d.o.Store != nil {
		return d.o.Store(ctx, c, topic, t.messages, t.marks)
	}
	d.chooseQueues(topic, keyProperty, t, messages, origins)
	stored, err := d.store(ctx, topic, c.Addr, t)
	if err == nil { // inputs that wait for free space try again and again
		d.count(int64(len(messages)), t.bytes)
	} else if protocol.AsError(err).Code == protocol.ServiceNotAvailable {
		err = cmp.Or(d.o.unavailable(), err)
	}
	return stored, err
}

func (o *Options) orderingKey(topic string) (property string, field bodyfield.Path) {
	if o.OrderingKey != nil {
		property, field = o.OrderingKey(topic)
	}
	return cmp.Or(property, message.PropertyShardingKey), field
}

// now returns the time by the clock of the store times.
func (o *Options) now() time.Time {
	if o.Spool == nil {
		return time.Now()
	}
	return o.Spool.Clock().Now()
}

func (t *draft) fill(messages []Message, keyField bodyfield.Path, now int64) error {
	t.messages, t.properties, t.bytes = t.messages[:0], t.properties[:0], 0
	t.marks = appendMarks(t.marks[:0], messages)
	for i := range messages {
		m := &messages[i]
		if err := m.Check(); err != nil {
			return protocol.Errorf(protocol.MessageIllegal, "%v", err)
		}
		from, born, marker := len(t.properties), m.BornTimestamp, int64(0)
		if born == 0 || !message.ValidTimestamp(born) {
			born, marker = cmp.Or(m.Received, now), message.BornAtInput
		}
		t.scratch = m.encode(t.scratch)
		if keyField != "" && !m.Opaque {
			t.scratch = m.withKeyFrom(keyField, t.scratch)
		}
		t.properties = append(t.properties, t.scratch...)
		t.bytes += int64(len(m.Body))
		t.messages = append(t.messages, message.Message{
			QueueID: -1, Body: m.Body, Properties: slices.Clip(t.properties[from:]), Flag: m.Flag,
			SysFlag: m.SysFlag & (message.Compressed | message.CompressionMask), BornTimestamp: born, PreparedTransactionOffset: marker,
		})
	}
	return nil
}

// mayReachLightQueues asks for those that messages name: an upstream may have them.
func (d *Door) mayReachLightQueues(c Client, messages []message.Message) error {
	if !d.authenticates() {
		return nil
	}
	for i := range messages {
		for light := range message.NamedLightQueues(messages[i].Properties) {
			if len(light) == 0 {
				continue
			}
			if err := d.MaySend(c, string(light)); err != nil {
				return err
			}
		}
	}
	return nil
}

// pass holds messages against the rates, and counts them.
func (d *Door) pass(r *rules, c *Client, messages, bytes int64) error {
	err := d.limit(r, c, messages, bytes)
	if err == nil {
		d.count(messages, bytes)
	}
	return err
}

func (d *Door) count(messages, bytes int64) {
	d.messages.Add(messages)
	d.bytes.Add(bytes)
}

// limitsOf returns the rates that apply to a client.
func (r *rules) limitsOf(c *Client) Limits {
	l, own := r.Limits, r.Users[c.User].Rate
	l.Client = Rate{cmp.Or(own.Messages, l.Client.Messages), cmp.Or(own.Bytes, l.Client.Bytes)}
	return l
}

// Interval returns the time that a client's message of so many bytes takes at the lowest of its rates, or 0 without any.
func (d *Door) Interval(c Client, bytes int) time.Duration {
	l := d.rules.Load().limitsOf(&c)
	var door, client bucket
	door.charge(0, l.Door, 1, int64(bytes))
	client.charge(0, l.Client, 1, int64(bytes))
	return max(door.fullAt(), client.fullAt())
}

// limit checks messages against the rates.
func (d *Door) limit(r *rules, c *Client, messages, bytes int64) error {
	l := r.limitsOf(c)
	if l != (Limits{}) {
		if wait := r.meter.take(d.identify(r, c), l, messages, bytes); wait > 0 {
			d.limited.Add(messages)
			d.Reached("rates", c.host(), "messages over a rate in its section limits wait, or must be sent again")
			return &refusal{coded: protocol.Busy("over a rate limit of the %s input; try again in %s", d.name, wait), wait: wait}
		}
	}
	return nil
}

// chooseQueues gives messages of one key one queue, so that they keep their order. The key is the
// property that the stream names, or else the sharding key. Those without any go together to a
// queue that the engine chooses. The key of a forwarded message is its origin, so the sender's queue keeps its order.
func (d *Door) chooseQueues(topic, property string, t *draft, given []Message, origins [][]byte) {
	t.keyed, t.keys = t.keyed[:0], t.keys[:0]
	for i := range t.messages {
		props := t.messages[i].Properties
		key, ok := message.Property(props, property)
		if !ok {
			key, ok = message.Property(props, message.PropertyShardingKey)
		}
		switch {
		case origins != nil:
			key, ok = origins[i], true
		case given[i].QueueKey != "":
			key, ok = []byte(given[i].QueueKey), true
		case !ok && len(t.marks) > 0 && isFetched(props):
			key, ok = t.marks[i].Cursor[:], true // it stands for the upstream's queue
		}
		if ok {
			t.keyed, t.keys = append(t.keyed, i), append(t.keys, key)
		}
	}
	if len(t.keys) == 0 {
		return
	}
	queues := 1
	if d.o.Queues != nil {
		queues = d.o.Queues(topic)
	}
	t.ids = slices.Grow(t.ids[:0], len(t.keys))[:len(t.keys)]
	if d.o.AssignQueues != nil {
		d.o.AssignQueues(topic, t.keys, t.ids)
	} else {
		for i, key := range t.keys {
			t.ids[i] = message.QueueOf(key, queues)
		}
	}
	for i, at := range t.keyed {
		t.messages[at].QueueID = t.ids[i]
	}
}

package rocketmq

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

const (
	// batchEntryBytes is the size of a batch entry without its body and properties.
	batchEntryBytes = 22
	// maxBatchedProperties leaves space for the CRC property that Apache may add. It checks the
	// resulting length only in single sends.
	maxBatchedProperties = message.MaxPropertiesLen - 32
	// A sidecar accepts these bytes of properties from another, and fewer for a delayed message.
	maxRelayedProperties = message.MaxPropertiesLen - 256
	maxRelayedDelayed    = message.MaxPropertiesLen - 768
)

// plainOptions control how messages are packed into a plain send.
type plainOptions struct {
	edge        string
	hop         identity.Hop // to add to the path; empty unless the receiver is a sidecar
	compression forward.Compression
	topicType   topicType // that a proxy expects; empty if none has been named
	maxBytes    int       // of a batch body; the first message is always packed
}

// A plainRequest is the content of one ordinary send request. Its buffers are reused.
type plainRequest struct {
	count      int  // messages
	batch      bool // body consists of batch entries, possibly only one
	single     bool // the message cannot be part of a batch
	flag       int32
	sysFlag    message.SysFlag
	born       int64 // of the first message; a batch has only one born time
	properties []byte
	body       []byte
	due        time.Time // of a delayed message, which is always sent singly; otherwise zero

	entries, compressed, pinned, scratch []byte
}

// sendTraits are the facts about a message that decide how it can be sent.
type sendTraits struct {
	kind   topicType
	due    time.Time // zero unless the message is delayed and not yet due
	single bool      // a batch would ignore or mishandle one of its properties
	wait   string    // the WAIT property, which a broker reads once for each request
}

// pack fills r with the longest prefix of ms that can share a request, at least one message. It
// fails if the first message cannot be sent.
func (r *plainRequest) pack(ms []message.Message, o plainOptions) *forward.RejectedError {
	m := ms[0]
	first, rejected := r.prepare(&m, &o)
	if rejected != nil {
		return rejected
	}
	// A request has one set of flags, so the first message decides whether all are compressed.
	compress := r.compress(&m, o.compression)
	r.count, r.single, r.due = 1, first.single, first.due
	r.flag, r.sysFlag, r.born = m.Flag, m.SysFlag&cargo.Flags, m.CorrectedBornTime()
	var err error
	if r.entries, err = message.AppendBatchEntry(r.entries[:0], &m); err != nil {
		return &forward.RejectedError{Reason: "the message cannot be encoded: " + err.Error()}
	}
	for !first.single && r.count < len(ms) {
		next := ms[r.count]
		if (next.SysFlag^ms[0].SysFlag)&cargo.Flags != 0 || !r.appendEntry(next, first.wait, compress, &o) {
			break
		}
		r.count++
	}
	_, _ = message.NextBatchEntry(r.entries, &m) // it has just been encoded
	if r.batch = r.count > 1 || !first.single && needsBatch(&m, first.kind, o.topicType); r.batch {
		r.scratch = o.topicType.appendMarker(message.AppendProperty(r.scratch[:0], message.PropertyWait, first.wait))
		r.flag, r.properties, r.body = 0, r.scratch, r.entries
		return nil
	}
	if r.properties, r.body = m.Properties, m.Body; !utf8.Valid(r.properties) {
		// Apache would replace these bytes itself, and then find the request's signature wrong.
		r.properties = bytes.ToValidUTF8(r.properties, []byte("\uFFFD"))
	}
	return nil
}

// needsBatch reports whether m arrives unchanged only as a batch entry. In a single send Apache fails
// on an empty body and decodes properties as text, and its proxy compares the message's type with the topic's.
func needsBatch(m *message.Message, kind, expected topicType) bool {
	return len(m.Body) == 0 || !utf8.Valid(m.Properties) || expected != "" && expected != kind
}

// appendEntry adds m to the batch and reports whether it could.
func (r *plainRequest) appendEntry(m message.Message, wait string, compress bool, o *plainOptions) bool {
	traits, rejected := r.prepare(&m, o)
	if rejected != nil || traits.single || traits.wait != wait || compress && len(m.Body) == 0 {
		return false
	}
	var err error
	if compress {
		r.compressed, err = cargo.Compress(r.compressed, string(o.compression), m.Body)
		m.Body = r.compressed
	}
	if err != nil || len(r.entries)+batchEntryBytes+len(m.Body)+len(m.Properties) > o.maxBytes {
		return false
	}
	r.entries, err = message.AppendBatchEntry(r.entries, &m)
	return err == nil
}

// compress compresses the body of m as RocketMQ's clients do, and reports whether it did.
// Apache's broker passes the compressed body on to consumers. Old clients and rocketmq-client-go may support neither zstd nor LZ4,
// so forward.Auto leaves these bodies uncompressed.
func (r *plainRequest) compress(m *message.Message, c forward.Compression) bool {
	if m.SysFlag&message.Compressed != 0 || c.Shrink(&r.compressed, m.Body) == nil {
		return false
	}
	format := message.CompressionZstd
	if c == forward.LZ4 {
		format = message.CompressionLZ4
	}
	m.Body, m.SysFlag = r.compressed, m.SysFlag&^message.CompressionMask|message.Compressed|format
	return true
}

// prepare gives m the properties that go upstream, which are valid until the next call. It
// rejects a message on which Apache would fail, or which it would deliver at the wrong time.
func (r *plainRequest) prepare(m *message.Message, o *plainOptions) (sendTraits, *forward.RejectedError) {
	original := *m
	due, valid := duetime.Of(m)
	r.pinned = duetime.ForBroker(r.pinned[:0], m)
	delayed := valid && time.Now().Before(due)
	if valid && !delayed { // Apache rejects even a past time if its timers are disabled
		m.Properties = message.AppendPropertiesIf(m.Properties[:0], m.Properties, func(name []byte) bool { // in r.pinned
			return string(name) != message.PropertyTimerDeliverMillis && string(name) != message.PropertyTimerDelayMillis
		})
	}
	found := r.copyProperties(m.Properties, delayed)
	if !found.uniqueKey {
		r.scratch = message.AppendProperty(r.scratch, message.PropertyUniqueKey, forward.FallbackKey(&original))
	}
	r.scratch = message.AppendProperty(r.scratch, forward.PropertyEdge, o.edge)
	r.appendPath(&found, o.hop)
	m.Properties = r.scratch

	traits := sendTraits{kind: found.topicType(), wait: found.wait}
	if delayed {
		traits.due = due
	}
	// The broker moves a single send to the queue of its priority.
	prioritized := traits.kind == typePriority && len(m.Body) > 0 && (o.topicType == "" || o.topicType == typePriority)
	// The broker adds CLUSTER, which a replier needs, only to a single send.
	request := found.request && !needsBatch(m, traits.kind, o.topicType)
	traits.single = found.timer || found.unbatchable || prioritized || request ||
		len(m.Properties) > maxBatchedProperties || strings.HasPrefix(m.Topic, message.RetryPrefix)
	switch {
	case found.invalid != "":
		return traits, &forward.RejectedError{Reason: found.invalid}
	case found.recall && !found.timer:
		return traits, &forward.RejectedError{Reason: "the delayed message that it recalls is already due"}
	case traits.single && len(m.Body) == 0:
		return traits, &forward.RejectedError{Reason: "a message with these properties needs a body", NotBefore: traits.due}
	}
	return traits, nil
}

// appendPath adds the message's path to r.scratch. It leaves out a hop that would make the receiver reject the message.
func (r *plainRequest) appendPath(found *foundProperties, hop identity.Hop) {
	limit := maxRelayedProperties
	if found.timer || found.level {
		limit = maxRelayedDelayed
	}
	if hop != "" {
		if longer := hop.AppendTo(r.scratch, found.path); len(longer) <= limit {
			r.scratch = longer
			return
		}
	}
	if len(found.path) > 0 {
		r.scratch = appendPair(r.scratch, []byte(identity.PropertyVia), found.path)
	}
}

// foundProperties summarizes the properties of a message.
type foundProperties struct {
	uniqueKey, shardingKey, priority bool
	level, timer, recall             bool
	unbatchable, request             bool
	wait                             string
	path                             identity.Path // is not copied
	invalid                          string        // why the delay is malformed; empty if it is not
}

// copyProperties writes the properties that go upstream to r.scratch. validDelay tells whether the
// message has a well-formed delay.
func (r *plainRequest) copyProperties(properties []byte, validDelay bool) (found foundProperties) {
	r.scratch = r.scratch[:0]
	message.EachProperty(properties, func(name, value []byte) bool {
		switch string(name) {
		case message.PropertyDelay:
			found.level = len(value) > 0
			if _, err := strconv.ParseInt(string(value), 10, 32); found.level && err != nil {
				found.invalid = fmt.Sprintf("property DELAY is not a delay level: %.40q", value)
			}
		case message.PropertyTimerDelaySeconds, message.PropertyTimerDelayMillis, message.PropertyTimerDeliverMillis:
			if found.timer = true; !validDelay {
				found.invalid = fmt.Sprintf("the delay is malformed: property %s is %.40q", name, value)
			}
		case message.PropertyTimerDeleteUniqueKey:
			found.recall = true
		case message.PropertyInnerMultiDispatch, message.PropertyInnerNum:
			found.unbatchable = true
		case message.PropertyReplyToClient:
			found.request = true
		case message.PropertyUniqueKey:
			found.uniqueKey = true
		case message.PropertyShardingKey:
			found.shardingKey = len(value) > 0
		case message.PropertyPriority:
			found.priority = len(value) > 0
		case message.PropertyWait:
			found.wait = waitValue(value)
		case identity.PropertyVia:
			found.path = value
			return true
		}
		if !setByUpstream(name) {
			r.scratch = appendPair(r.scratch, name, value)
		}
		return true
	})
	return found
}

// topicType returns the type that Apache's proxy assigns to a single send with these properties.
func (p *foundProperties) topicType() topicType {
	switch {
	case p.level || p.timer:
		return typeDelay
	case p.shardingKey:
		return typeFIFO
	case p.priority:
		return typePriority
	}
	return typeNormal
}

// waitValue returns value as a string, without an allocation for the two usual values.
func waitValue(value []byte) string {
	for _, usual := range [...]string{"true", "false"} {
		if string(value) == usual {
			return usual
		}
	}
	return string(value)
}

// isQueued reports whether a broker stores m in the queue that it is sent to, and not in one for delays,
// priorities or retries.
func isQueued(m *message.Message) bool {
	var scratch plainRequest
	found := scratch.copyProperties(m.Properties, true)
	return !found.level && !found.timer && !found.priority && !strings.HasPrefix(m.Topic, message.RetryPrefix)
}

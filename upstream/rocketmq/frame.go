package rocketmq

import (
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A frame holds the reusable buffers for encoding a request to a Sluice broker.
type frame struct {
	entries []byte // uncompressed body
	packed  []byte // compressed body
	props   []byte // of the current message
	delayed []byte // its properties with the remaining delay
}

// load returns the body of a landing request, and describes it in h. With derive, the broker computes the fingerprints.
// The messages before the offset replayedTo are stamped, so that a table behind the broker looks for their rows.
func (f *frame) load(h *protocol.LandMessagesRequest, ms []message.Message, c forward.Compression, derive bool, replayedTo int64) []byte {
	f.entries = f.entries[:0]
	for i := range ms {
		m := ms[i]
		f.forward(&m)
		if m.QueueOffset < replayedTo {
			f.props = forward.AppendReplayStamp(f.props, f.props, h.Edge, m.QueueOffset)
		}
		m.Properties = f.props
		if derive {
			f.entries = cargo.AppendDerivedEntry(f.entries, &m, cargo.Fingerprint(&ms[i]))
		} else {
			f.entries = cargo.AppendEntry(f.entries, &m, cargo.Fingerprint(&ms[i]))
		}
	}
	h.Compression, h.Size = "", int32(len(f.entries))
	if c.Shrink(&f.packed, f.entries) == nil {
		return f.entries
	}
	h.Compression = string(c)
	return f.packed
}

// forward writes the properties that go upstream with m to f.props.
func (f *frame) forward(m *message.Message) {
	f.delayed = duetime.ForBroker(f.delayed[:0], m)
	f.props = message.AppendPropertiesIf(f.props[:0], m.Properties, func(name []byte) bool { return !setByUpstream(name) })
	if _, keyed := message.Property(f.props, message.PropertyUniqueKey); !keyed {
		f.props = message.AppendProperty(f.props, message.PropertyUniqueKey, forward.FallbackKey(m))
	}
}

// setByUpstream reports whether a property is left out when forwarding, because it describes the
// local store or the hop and is set again on the way.
func setByUpstream(name []byte) bool {
	switch string(name) {
	case message.PropertyMessageRegion, message.PropertyTraceOn, message.PropertyCluster, message.PropertyCRC32,
		forward.PropertyEdge, cargo.PropertyMark, duetime.PropertyNotBefore, message.PropertyRealTopic, message.PropertyRealQueueID:
		return true
	case message.PropertyTransactionPrepared: // no producer would ever commit the message upstream
		return true
	}
	return false
}

func appendPair(dst, name, value []byte) []byte {
	dst = append(dst, name...)
	dst = append(dst, 0x01)
	dst = append(dst, value...)
	return append(dst, 0x02)
}

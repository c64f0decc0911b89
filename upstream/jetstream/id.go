package jetstream

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
)

// HeaderCopy goes with a bare id, which a clone's producer can generate too. It holds the message's CopyID.
const HeaderCopy = "Sluice-Copy"

// appendCopyID appends the value of HeaderCopy, which is empty for a message of an older release.
func appendCopyID(dst []byte, id uint64) []byte {
	if id == 0 {
		return dst
	}
	return strconv.AppendUint(dst, id, 36)
}

// maxKeyInID is the length up to which a unique key is part of a qualified id. The server keeps every
// id of the duplicate window in memory.
const maxKeyInID = 128

// An idScope derives the Nats-Msg-Id of a source's messages. A bare id is the unique key. A qualified
// id adds a hash of the edge, topic and subject, and of the copy of the spool that stored the message. Neither depends on the upstream's name or on time.
type idScope struct {
	hash   uint64
	shared bool // see Options.SharedStream

	qualifiedFrom int64 // no id is bare from this offset on
	// Messages before replayedTo get ids of their own epoch, so that the stream does not drop them.
	replayedTo int64
	epoch      string
	numbered   bool // all do, and their sequence numbers tell the replays of one epoch apart
}

func newIDScope(edge, localTopic, topic, subject string, shared bool) idScope {
	return idScope{hash: xxhash.Sum64String(edge + " " + localTopic + " " + topic + " " + subject), shared: shared, qualifiedFrom: math.MaxInt64}
}

// identity returns a hash that changes with the configuration that ids depend on.
func (s *idScope) identity() uint32 {
	if s.shared {
		return ^uint32(s.hash)
	}
	return uint32(s.hash)
}

func (s *idScope) allowsBare(m *message.Message) bool {
	return !s.shared && !s.numbered && s.replayedTo <= m.QueueOffset && m.QueueOffset < s.qualifiedFrom
}

// appendQualified appends "KEY-HASH", or "HASH-HASH" for a key that is too long or not fit for a header.
// The hash has no offset. If one copy of the spool stores the same message twice, with the same key, both records get the
// same id, and the stream drops the second within its duplicate window.
func (s *idScope) appendQualified(dst, key []byte, m *message.Message) []byte {
	var d xxhash.Digest
	d.ResetWithSeed(s.hash)
	_, _ = d.Write(key) // a Digest never fails
	if len(key) <= maxKeyInID && headerValue(key) {
		dst = append(dst, key...)
	} else {
		dst = appendHash(dst, xxhash.Sum64(key))
	}
	if m.CopyID != 0 { // the checksum separates the clones of a running machine, which are one copy
		var raw [12]byte
		_, _ = d.Write(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(raw[:0], m.CopyID), m.BodyCRC))
	}
	edge, _ := message.Property(m.Properties, origin.Property) // the edges behind a relay may choose the same keys
	_, _ = d.Write(edge)
	if s.shared {
		_, _ = d.Write(m.Properties)
		_, _ = d.Write(m.Body)
	}
	if m.QueueOffset < s.replayedTo || s.numbered {
		_, _ = d.WriteString(s.epoch)
	}
	if s.numbered {
		_, _ = d.Write(binary.BigEndian.AppendUint64(nil, uint64(m.QueueOffset)))
	}
	return appendHash(append(dst, '-'), d.Sum64())
}

func appendHash(dst []byte, hash uint64) []byte {
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], hash)
	return hex.AppendEncode(dst, raw[:])
}

// isGeneratedKey reports whether a RocketMQ client or broker generated key for m: it has the format
// of message.UniqueKeys, and its time is that of the message. A key that an application chose, such
// as an order number or a digest, may well be in use elsewhere.
func isGeneratedKey(key []byte, m *message.Message) bool {
	const withIPv4, withIPv6 = 32, 56
	if len(key) != withIPv4 && len(key) != withIPv6 {
		return false
	}
	var tail uint64 // the last 16 digits
	for _, c := range key {
		switch {
		case '0' <= c && c <= '9':
			tail = tail<<4 | uint64(c-'0')
		case 'A' <= c && c <= 'F':
			tail = tail<<4 | uint64(c-'A'+10)
		case 'a' <= c && c <= 'f': // from Apache's Go client
			tail = tail<<4 | uint64(c-'a'+10)
		default:
			return false
		}
	}
	sinceMonth := int64(uint32(tail >> 16))
	return isMonthStart(m.BornTimestamp-sinceMonth) || isMonthStart(m.StoreTimestamp-sinceMonth)
}

// isMonthStart reports whether a time is within a minute of the start of a month in some time zone.
// Zones differ from UTC by quarters of an hour, from -12 h to +14 h.
func isMonthStart(millis int64) bool {
	const minute, quarter = 60_000, 15 * 60_000
	if millis < 0 || (millis+minute)%quarter > 2*minute {
		return false
	}
	t := time.UnixMilli(millis + minute).UTC().Add(14 * time.Hour)
	return (t.Day()-1)*24+t.Hour() <= 12+14
}

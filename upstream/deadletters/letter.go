package deadletters

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"
	"unicode"

	edgeorigin "github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

// A State says what a letter waits for.
type State string

// The states of a letter.
const (
	Refused   State = "refused"   // for an operator, who replays or drops it
	Held      State = "held"      // for a refused letter with the same ordering key
	Replaying State = "replaying" // for its upstream
	Delayed   State = "delayed"   // for its due time, because its upstream cannot delay messages
)

// A Letter describes a message that the store keeps.
type Letter struct {
	ID        int64     `json:"id"` // rises, and is not used again
	State     State     `json:"state,omitempty"`
	Upstream  string    `json:"upstream"`
	Topic     string    `json:"topic"`
	Queue     int32     `json:"queue"`
	Offset    int64     `json:"offset"`
	MessageID string    `json:"message_id,omitempty"`
	Key       string    `json:"key,omitempty"` // the ordering key that it blocks, shortened
	Bytes     int64     `json:"bytes"`         // of its record
	Reason    string    `json:"reason,omitempty"`
	Refusals  int       `json:"refusals"`
	ParkedAt  time.Time `json:"parked_at"`      // by the wall clock; nothing depends on it
	Due       time.Time `json:"due,omitzero"`   // of a letter that is or was delayed
	More      int       `json:"more,omitempty"` // further messages in a bundle
	Last      int64     `json:"last,omitempty"` // offset of the last of them
	// Leftover means that the upstream has stored the rest of its request.
	Leftover bool `json:"leftover,omitempty"`
	// RetryUntil is set for a letter that is tried again without an operator.
	RetryUntil time.Time `json:"retry_until,omitzero"`

	// Time, Edge and Lookup describe the message, or the first of a bundle. Letters of earlier releases lack them.
	Time   time.Time `json:"time,omitzero"`  // see message.Message.Time
	Edge   string    `json:"edge,omitempty"` // its origin, if an edge has forwarded it
	Lookup Lookup    `json:"lookup,omitzero"`
}

// A Lookup has the keys by which an operator knows a message, whether or not it blocks one. It is an object of its own
// because the cores of all releases withhold a field named "key" from users who may not read the topic.
type Lookup struct {
	Key string `json:"key"` // the ordering key and the lookup keys, separated by spaces and shortened
}

// Contents is a letter with its message, as the producer sent it.
type Contents struct {
	Letter
	Flag       int32             `json:"flag"`
	SysFlag    message.SysFlag   `json:"sys_flag"` // says whether and how Body is compressed
	BornAt     time.Time         `json:"born_at"`
	Properties map[string]string `json:"properties"`
	Body       []byte            `json:"body"`
	Truncated  bool              `json:"truncated,omitempty"` // only in a notice: Body is the beginning
}

func contentsOf(l Letter, m *message.Message) Contents {
	return Contents{Letter: l, Flag: m.Flag, SysFlag: m.SysFlag, BornAt: time.UnixMilli(m.BornTimestamp).UTC(),
		Properties: message.ParseProperties(m.Properties), Body: m.Body}
}

// A header is the first line of a letter's file.
type header struct {
	Letter
	Line    string `json:"line,omitempty"` // digest of the ordering key; "" when nothing waits for it
	Born    int64  `json:"born"`
	Stored  int64  `json:"stored"`
	BodyCRC uint32 `json:"body_crc"`
	Sum     uint32 `json:"sum"` // of the record

	NotBefore string `json:"not_before,omitempty"` // Due as a duetime.Mark, if the delay is relative
}

func headerOf(upstream string, m *message.Message, key, record []byte) header {
	id, _ := m.Property(message.PropertyUniqueKey)
	keys, _ := m.Property(message.PropertyKeys)
	if orderingKey := cmp.Or(string(key), m.OrderingKey()); orderingKey != keys {
		keys = strings.TrimSpace(orderingKey + " " + keys)
	}
	return header{
		Letter: Letter{Upstream: upstream, Topic: m.Topic, Queue: m.QueueID, Offset: m.QueueOffset, MessageID: brief(id, 128),
			Key: brief(string(key), 128), Bytes: int64(len(record)), ParkedAt: time.Now().UTC().Truncate(time.Second),
			Time: time.UnixMilli(m.Time()).UTC(), Edge: brief(string(edgeorigin.Of(m.Properties)), 128), Lookup: Lookup{brief(keys, 256)}},
		Line: digest(key), Born: m.BornTimestamp, Stored: m.StoreTimestamp, BodyCRC: m.BodyCRC, Sum: segment.Checksum(record),
	}
}

func (h *header) refuse(reason string) {
	h.Reason = brief(reason, 512)
	h.Refusals++
}

// digest stands for an ordering key, which may be kilobytes long.
func digest(key []byte) string {
	if key == nil {
		return ""
	}
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:12])
}

// brief makes a stranger's text fit for a terminal and for being kept in memory.
func brief(text string, most int) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, strings.Clone(text[:min(len(text), most)]))
}

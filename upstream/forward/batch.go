package forward

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Source is a sequence of messages that is delivered in order. Its sequence numbers are queue offsets: they
// rise, and may have holes. A message belongs to one track for ever, also across crashes. A message that a
// track has skipped cannot be sent on it later, because it would be taken for a duplicate.
type Source struct {
	Topic string `json:"topic"` // local name
	Queue int    `json:"queue"`
	Track int    `json:"track"` // 0: the queue in order; 1: live data that overtakes it
	// For is the preferred upstream, if the receiver is its failover upstream. Each route skips other
	// messages, so no two may share a source, not even one after the other.
	For string `json:"for,omitempty"`
}

// Key tells the sources of one upstream apart.
func (s Source) Key() string {
	key := fmt.Sprintf("%s/%d/%d", s.Topic, s.Queue, s.Track)
	if s.For != "" {
		key += "/" + s.For
	}
	return key
}

// Spooled says whether the sequence numbers are offsets in the spool. Tracks from 2 on number
// their messages themselves, as replays of dead letters do.
func (s Source) Spooled() bool { return s.Track < 2 }

// PropertyEdge is the property, and in NATS the header, that names the edge which forwarded a message.
const PropertyEdge = cargo.PropertyEdge

// GapTopic is the local topic of the gap records.
const GapTopic = message.TopicGaps

// Implicit reports whether a topic goes unchanged to every upstream that has a lane, whatever the patterns.
func Implicit(topic string) bool { return topic == GapTopic || topic == message.TopicTrace }

// A Compression is how messages are to be packed, where the receiver takes it.
type Compression string

// The compressions. Any other value, as "none", is Uncompressed.
const (
	Uncompressed Compression = ""
	LZ4          Compression = cargo.LZ4
	Zstd         Compression = cargo.Zstd
	// Auto is Zstd to a Sluice broker or Kafka, whose consumers see no difference, and Uncompressed elsewhere.
	Auto Compression = "auto"
)

// Shrink returns plain compressed into *buf, or nil if c does not compress or that gains nothing.
func (c Compression) Shrink(buf *[]byte, plain []byte) []byte {
	const least = 64 // bytes; below that, the frame costs more than it saves
	if c != LZ4 && c != Zstd || len(plain) < least || len(plain) > cargo.MaxPlain {
		return nil
	}
	packed, err := cargo.Compress(*buf, string(c), plain)
	if *buf = packed; err != nil || len(packed) >= len(plain) {
		return nil
	}
	return packed
}

// ShrunkBytes estimates the length of plain after Shrink. It compresses in pieces, and so takes little memory.
func (c Compression) ShrunkBytes(plain []byte) (bytes int) {
	var buf []byte
	for piece := range slices.Chunk(plain, 1<<20) {
		bytes += cmp.Or(len(c.Shrink(&buf, piece)), len(piece))
	}
	return bytes
}

// MaxLarge bounds the batches with Batch.Apart that are in flight to one upstream.
const MaxLarge = 3

// A Batch is the next messages of a source.
type Batch struct {
	Source      Source
	Topic       string // name upstream; empty: that of the source
	Compression Compression
	// Messages are as message.Decode made them, but for properties, flag and body, which
	// may be transformed. Offsets, times and BodyCRC tell which message it is.
	Messages []message.Message
	// OrderingKey names the property whose value groups the messages that must stay in order. Empty
	// means that the whole source must.
	OrderingKey string
	// KeyProperty names the property that is a message's key, also if the whole source must stay in order.
	// Empty means RocketMQ's sharding key.
	KeyProperty string
	// Unordered says that the stream asks for no order, not even among the messages of one key.
	Unordered bool
	// Continues says that the previous batch of the source may still be in flight.
	Continues bool
	// Apart is 0, or numbers the connection for a batch of one large message, up to MaxLarge. No other batch in flight has
	// that number or the same source. See Features.LargeApart.
	Apart int
	// Shrinks says that the caller relies on Features.BodyBytes, by which the first message gets smaller. A driver that has
	// learned otherwise since returns ErrRestart.
	Shrinks bool
	// Transform is equal for routes that change a message in the same way.
	Transform string
	// MayProbe says that the caller obeys Result.Probe and the pauses of a Result. Probe says that this batch is the probe.
	// For any other caller, probes come from its ordinary batches.
	MayProbe, Probe bool
	// Borrowed is the offset of a candidate for the probe that another source will send too, or 0.
	Borrowed int64
	// MaySetAside says that the caller obeys Result.SetAside.
	MaySetAside bool
	// MayShorten says that the caller obeys Transfer.Len.
	MayShorten bool
	// Backlog says that more than a few messages of the source wait.
	Backlog bool
	// OwnSeries says that the queue is a series of relayed requests, about which the topic's other queues show nothing.
	OwnSeries bool
	// KeepsContent says that the caller obeys Letter.Content, so that one letter can stand for several messages.
	// LeftoversFull says that it has no space for such a letter, unless that may be discarded.
	KeepsContent, LeftoversFull bool
	// KeepKeyOrder forbids a probe to pass a message of its own key.
	KeepKeyOrder bool
	// Unrefused says that the messages of a source that is not spooled have only waited, and are no dead letters.
	Unrefused bool
	// Once says that a refusal of these dead letters needs no experiment, because they are tried again later.
	Once bool
	// Automatic says that no operator has asked for these dead letters to be sent.
	Automatic bool
	// Dates, if not nil, knows where an upstream contradicts the times of the messages.
	Dates Dates
	// Preferred, if not nil, is the ledger of the route's preferred upstream, whichever upstream gets the batch.
	Preferred *Ledger
	// Ledger, if not nil, is that of the preferred upstream, whose cursors the receiver has. Source is then as it is there.
	Ledger *Ledger
	// Peers, if not nil, names the other upstreams that store these messages in the same way, and says whether each still has
	// a route for them. A reload can change that while the batch waits.
	Peers func() map[string]bool
	// Sending, if not nil, is called by Start before each request, and so after look-ups and logins.
	Sending func()
}

// Dates is implemented by timestamps.View.
type Dates interface {
	// BornAtUpstream returns the born time of a message by an upstream's clock, in Unix milliseconds.
	BornAtUpstream(m *message.Message) int64
}

// UpstreamTopic returns the name of the batch's topic upstream.
func (b *Batch) UpstreamTopic() string { return cmp.Or(b.Topic, b.Source.Topic) }

// A Pending is a batch in flight.
type Pending interface {
	// Wait blocks until the result of the batch is known.
	Wait() Result
}

// A Result is the outcome of a batch. Accepted counts its leading messages that are stored, and Err says why the
// next one is not known to be. Later messages may be stored as well.
type Result struct {
	Accepted int
	// Unconfirmed means that the upstream has the accepted messages but has not flushed or
	// replicated them all.
	Unconfirmed bool
	// InCursor means that the upstream has a cursor beyond the accepted messages, so it would not store them again.
	InCursor bool
	Err      error

	// Probe asks that the next batch be long and have Batch.Probe. At most one of its messages is sent.
	Probe bool
	// Lookahead, if not nil, asks that this batch end with one message from beyond its reach.
	Lookahead *Lookahead
	// Probed is the message that was sent as a probe, or nil.
	Probed *Probed
	// SetAside counts leading messages that lie between two refused ones. The caller sends them later, on another track.
	SetAside int
	// Remembered means that messages in flight behind a rejected one need not be sent again.
	Remembered bool
	// RetryAfter is a pause that the server has named. It holds even if Err is a rejection or asks for a probe.
	RetryAfter time.Duration
	// Blocked is set if the first message that is not accepted has been refused, and is not known to be at fault.
	Blocked *Blockage
}

// A Lookahead selects a message whose outcome is not known: the first from an offset on, or else the last.
type Lookahead struct {
	From  int64
	Tried map[int64]bool // by offset, those whose outcome is known
}

// Probed is the outcome of a probe.
type Probed struct {
	Offset int64
	Passed bool // it is a witness
	Stored bool
}

// A Blockage is a refused message that waits at the front of its source.
type Blockage struct {
	Offset int64
	Since  time.Time // of its first refusal
	Reason string    // the last response
	// OthersPass means that other messages get through, so that it is rejected soon unless it gets through too.
	OthersPass bool
	// MayBeLogin is that of the SuspectError.
	MayBeLogin bool
	// Exhausted means that no other message is left to try.
	Exhausted bool
	// Pause is the wait before the next attempt, in place of a growing back-off.
	Pause time.Duration
}

// Wait returns r, so that a result that is already known can serve as a Pending.
func (r Result) Wait() Result { return r }

// FallbackKey returns a unique key for a message that has none, the same at each attempt. It includes
// the fingerprint because offsets in a spool can be reused.
func FallbackKey(m *message.Message) string {
	_, offset, replayed := ReplayStamp(m.Properties) // such a message may have a sequence number in place of its offset
	if !replayed {
		offset = m.QueueOffset
	}
	return fmt.Sprintf("%016X%04X%012X", uint64(cargo.Fingerprint(m)), uint16(m.QueueID), offset)
}

package tail

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"net/netip"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

var thisHost = ingest.Client{Addr: netip.MustParseAddrPort("127.0.0.1:0"), Trusted: true}

// A batch stores records as messages. Its buffers are reused.
type batch struct {
	properties, hashed []byte
	messages           []ingest.Message
}

// store returns how many of the first records of a chunk are acknowledged.
func (b *batch) store(ctx context.Context, in *ingest.Door, l *logFiles, f *file, c *chunk, records []record) (stored int, err error) {
	b.properties, b.messages = b.properties[:0], b.messages[:0]
	var cursors [streamCount]landing.ID
	for i := range records {
		r := &records[i]
		if cursors[r.stream] == (landing.ID{}) {
			cursors[r.stream] = f.cursorName(r.stream)
		}
		if r.continued {
			in.Reached("max_line, or the time for a line", l.name, "a line was stored as several messages")
		}
		b.add(f, r, f.checkpointAt(r.after, c.data, c.at).mark(cursors[r.stream]))
	}
	for stored < len(records) {
		n, _, err := in.PutPrefix(ctx, thisHost, l.source.Topic, b.messages[stored:])
		if err != nil {
			return stored, fmt.Errorf("cannot store lines of %q in %s: %w", l.name, l.source.Topic, err)
		}
		stored += n
	}
	return stored, nil
}

// compactIDs begins the id of a file whose lines get unique keys that compress well. A file that an earlier release has
// found keeps its form of keys, so that a repeated line keeps its key.
const compactIDs = "2-"

// uniqueKey returns the id of a line. The text is part of it, so that no mistake about a file makes a new line look like a duplicate.
func (b *batch) uniqueKey(f *file, r *record) string {
	place := uint64(r.offset) + uint64(r.piece)<<48
	b.hashed = append(b.hashed[:0], f.ID...)
	if strings.HasPrefix(f.ID, compactIDs) {
		b.hashed = binary.BigEndian.AppendUint64(b.hashed, place>>16)
		sum := sha256.Sum256(b.hashed)
		key := binary.BigEndian.AppendUint32(sum[:10], crc32.ChecksumIEEE(r.body)&math.MaxInt32)
		return upperHex(binary.BigEndian.AppendUint16(key, uint16(place)))
	}
	b.hashed = append(binary.BigEndian.AppendUint64(b.hashed, place), r.body...)
	sum := sha256.Sum256(b.hashed)
	return upperHex(sum[:16])
}

func upperHex(key []byte) string {
	const digits = "0123456789ABCDEF"
	text := make([]byte, 0, 32)
	for _, c := range key {
		text = append(text, digits[c>>4], digits[c&15])
	}
	return string(text)
}

func (b *batch) add(f *file, r *record, mark landing.Mark) {
	from := len(b.properties)
	b.properties = message.AppendProperty(b.properties, "TAIL_PATH", f.Log) // Put checks it as the ordering key
	b.properties = message.AppendProperty(b.properties, "TAIL_OFFSET", strconv.FormatInt(r.offset, 10))
	if r.continued {
		b.properties = message.AppendProperty(b.properties, "TAIL_CONTINUED", "true")
	}
	if r.stream != unwrapped {
		b.properties = message.AppendProperty(b.properties, "TAIL_STREAM", r.stream.String())
		b.properties = message.AppendProperty(b.properties, "TAIL_TIME", r.time)
	}
	b.messages = append(b.messages, ingest.Message{Body: r.body, ID: b.uniqueKey(f, r), OrderingKey: f.Log, Encoded: b.properties[from:], Mark: mark})
}

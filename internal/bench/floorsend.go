package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/bits"
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// smallBurstBytes is the size up to which copying a burst's records costs less than writing them separately.
const smallBurstBytes = 32 << 10

// A stagedBurst has the sends of one read.
type stagedBurst struct {
	sends   []stagedSend
	records []byte // of all sends, in order

	header  sendHeader // of the last send
	message message.Message
}

// A stagedSend is one request, which may be a batch.
type stagedSend struct {
	request envelope
	queue   *floorQueue
	queueID int32
	end     int // of its records in stagedBurst.records
}

// stage encodes and checksums the records of a send.
func (c *floorConn) stage(request envelope, frame []byte, headerEnd int) error {
	b, h := &c.staged, &c.staged.header
	if request.coding != protocol.JSON || !h.scan(frame[prefixBytes:headerEnd]) {
		if err := h.decode(frame, &c.command); err != nil {
			return err
		}
	}
	queue, err := c.queue(h.topic, h.queueID)
	if err != nil {
		return err
	}
	m := &b.message
	m.Topic, m.QueueID, m.Flag, m.Properties, m.Body = c.topicName, h.queueID, 0, h.properties, frame[headerEnd:]
	encode := appendRecord
	if protocol.RequestCode(request.code) == protocol.SendBatchMessage {
		encode = appendBatchRecords
	}
	records, err := encode(b.records, m)
	if err == nil {
		b.records, b.sends = records, append(b.sends, stagedSend{request, queue, h.queueID, len(records)})
	}
	return err
}

func appendRecord(dst []byte, m *message.Message) ([]byte, error) {
	if len(m.Body) > maxBodyBytes { // a pull's response could not hold it
		return nil, fmt.Errorf("the body exceeds %d MiB", maxBodyBytes>>20)
	}
	return message.AppendRecord(dst, m, false)
}

// appendBatchRecords appends a record for each entry in m.Body. It changes m.
func appendBatchRecords(dst []byte, m *message.Message) (_ []byte, err error) {
	for rest, n := m.Body, 0; n == 0 || len(rest) > 0; n++ {
		if n == maxBatch {
			return nil, fmt.Errorf("the batch has more than %d messages", maxBatch)
		}
		if rest, err = message.NextBatchEntry(rest, m); err != nil {
			return nil, err
		}
		if dst, err = appendRecord(dst, m); err != nil {
			return nil, err
		}
	}
	return dst, nil
}

// store appends the staged records to the log, and queues the responses to their sends.
func (c *floorConn) store(ctx context.Context) {
	f, b := c.floor, &c.staged
	switch err := f.log.append(b.sends, b.records, f.sync && len(b.records) <= smallBurstBytes); {
	case err != nil:
		for _, send := range b.sends {
			c.reject(send.request, err)
		}
		f.work.Notify() // the committer stops the server if a write has failed
	case f.sync:
		if c.receipts = b.appendReceipts(c.receipts[:0]); len(c.receipts) > 0 {
			f.sendAfterFlush(ctx, c, c.receipts)
		}
	default:
		c.out = b.appendReceipts(c.out)
	}
	b.sends, b.records = b.sends[:0], b.records[:0]
}

// appendReceipts appends the responses to a stored burst.
func (b *stagedBurst) appendReceipts(dst []byte) []byte {
	start := 0
	for i := range b.sends {
		send := &b.sends[i]
		if send.request.wantsResponse() {
			dst = send.appendReceipt(dst, b.records[start:send.end])
		}
		start = send.end
	}
	return dst
}

// appendReceipt appends a response with the fields that a broker sends, always in JSON. A protocol.FrameWriter
// would add about a sixth to the server's user time.
func (s *stagedSend) appendReceipt(dst, records []byte) []byte {
	const hostHex = "0000000000000000" // the store host in an offset id
	queueOffset, logOffset, _ := message.SealedFields(records)
	start := len(dst)
	dst = append(dst, "\x00\x00\x00\x00\x00\x00\x00\x00"+`{"code":0,"flag":1,"language":"OTHER","opaque":`...)
	dst = strconv.AppendInt(dst, int64(s.request.opaque), 10)
	dst = append(dst, `,"serializeTypeCurrentRPC":"JSON","version":401,"extFields":{"msgId":"`...)
	for at := 0; at < len(records); at += len(recordAt(records, at)) {
		var offset [8]byte
		binary.BigEndian.PutUint64(offset[:], uint64(logOffset)+uint64(at))
		dst = append(hex.AppendEncode(append(dst, hostHex...), offset[:]), ',')
	}
	dst = strconv.AppendInt(append(dst[:len(dst)-1], `","queueId":"`...), int64(s.queueID), 10)
	dst = strconv.AppendInt(append(dst, `","queueOffset":"`...), queueOffset, 10)
	dst = append(dst, `","MSG_REGION":"DefaultRegion","TRACE_ON":"true"}}`...)
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-lengthBytes))
	binary.BigEndian.PutUint32(dst[start+lengthBytes:], uint32(len(dst)-start-prefixBytes))
	return dst
}

// A sendHeader has the fields of a send that the floor server stores.
type sendHeader struct {
	topic      []byte // valid as long as the frame
	queueID    int32
	properties []byte
}

// decode reads the header of any send. command is its buffer.
func (h *sendHeader) decode(frame []byte, command *protocol.Command) error {
	var full protocol.SendMessageRequest
	if err := command.Decode(frame[lengthBytes:]); err != nil {
		return err
	}
	if err := full.DecodeSend(command); err != nil {
		return err
	}
	h.topic, h.queueID, h.properties = full.Topic, full.QueueID, append(h.properties[:0], full.Properties...)
	return nil
}

// scan is the fast path of decode, for a compact JSON header with the short keys in alphabetical order.
// It checks no syntax, and returns false if it cannot read the fields.
func (h *sendHeader) scan(header []byte) bool {
	header = skipToValue(header, 'b')
	end := bytes.IndexByte(header, '"')
	if end < 0 || bytes.IndexByte(header[:end], '\\') >= 0 {
		return false
	}
	h.topic, header = header[:end], skipToValue(header[end:], 'e')
	for h.queueID, end = 0, 0; end < min(len(header), 9) && header[end]-'0' <= 9; end++ {
		h.queueID = h.queueID*10 + int32(header[end]-'0')
	}
	return end > 0 && end < len(header) && header[end] == '"' && h.unescapeProperties(skipToValue(header[end:], 'i'))
}

// skipToValue returns the header from the text of the next field with a key of one letter, or nil.
func skipToValue(header []byte, key byte) []byte {
	for at := 0; ; at++ {
		i := bytes.IndexByte(header[at:], key)
		if at += i; i < 0 || at+4 > len(header) {
			return nil
		}
		if at >= 2 && string(header[at+1:at+4]) == `":"` && header[at-1] == '"' && header[at-2] != '\\' {
			return header[at+4:]
		}
	}
}

// unescapeProperties copies text up to its closing quote to h.properties, eight bytes at a time. It returns false
// for any escape but those of the two separators, and may do so if the quote is among the last eight bytes.
func (h *sendHeader) unescapeProperties(text []byte) bool {
	const escapeBytes = len(`\u0001`)
	out := slices.Grow(h.properties[:0], len(text))[:len(text)]
	for n := 0; len(text) >= 8; {
		word := binary.LittleEndian.Uint64(text)
		binary.LittleEndian.PutUint64(out[n:], word)
		plain := bits.TrailingZeros64(findByte(word, '"')|findByte(word, '\\')) / 8
		switch text, n = text[plain:], n+plain; {
		case plain == 8:
		case text[0] == '"':
			h.properties = out[:n]
			return true
		case len(text) >= escapeBytes && string(text[1:5]) == "u000" && (text[5] == '1' || text[5] == '2'):
			out[n] = text[5] - '0'
			text, n = text[escapeBytes:], n+1
		default:
			return false
		}
	}
	return false
}

// findByte returns a word whose lowest set bit is in the lowest byte of word that equals c, or 0.
func findByte(word uint64, c byte) uint64 {
	const ones = 0x0101010101010101
	x := word ^ ones*uint64(c)
	return (x - ones) &^ x & (ones << 7)
}

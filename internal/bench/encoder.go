package bench

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// The properties of a message: as stored, and with a unique key in front as they appear inside a JSON string.
const (
	properties    = "WAIT\x01true\x02TAGS\x01T\x02"
	jsonBeforeKey = `UNIQ_KEY\u0001`
	jsonAfterKey  = `\u0002WAIT\u0001true\u0002TAGS\u0001T\u0002`
)

// requestBody returns the body of a full request: one message body, or batch entries of equal length.
func requestBody(size, batch int) ([]byte, error) {
	body := make([]byte, size)
	for i := range body {
		body[i] = byte('a' + i%26)
	}
	if batch == 1 {
		return body, nil
	}
	entry, err := message.AppendBatchEntry(nil, &message.Message{Body: body, Properties: []byte(properties)})
	return bytes.Repeat(entry, batch), err
}

// A sendEncoder writes the send requests of one connection. Like a Java producer's, they have a JSON
// header and a unique key, which the broker has to index.
type sendEncoder struct {
	code          protocol.RequestCode
	topic, bornAt []byte
	queue, queues int32
	key           [16]byte // random, with a counter in the second half
	properties    []byte   // escaped for JSON
	body          []byte   // shared between connections
	entryBytes    int
	head          []byte // buffer for the frame up to its body
}

func newSendEncoder(o *SendOptions, body []byte, firstQueue, queues int32) *sendEncoder {
	e := &sendEncoder{
		code: protocol.SendMessageV2, topic: []byte(o.Topic), bornAt: strconv.AppendInt(nil, time.Now().UnixMilli(), 10),
		queue: firstQueue % queues, queues: queues, body: body, entryBytes: len(body) / o.Batch,
	}
	if o.Batch > 1 {
		e.code = protocol.SendBatchMessage
	}
	_, _ = rand.Read(e.key[:8]) // never fails
	e.properties = fmt.Appendf(nil, "%s%x%s", jsonBeforeKey, e.key, jsonAfterKey)
	return e
}

// write writes the next request, with at most a full batch of messages.
func (e *sendEncoder) write(out *bufio.Writer, opaque int32, messages int) error {
	binary.BigEndian.PutUint64(e.key[8:], binary.BigEndian.Uint64(e.key[8:])+1)
	hex.Encode(e.properties[len(jsonBeforeKey):], e.key[:])

	// These are the fields of protocol.SendMessageRequestV2. FrameWriter.Header would allocate.
	w := protocol.BeginFrame(e.head[:0], protocol.JSON, int32(e.code), 0, opaque, "")
	w.Plain("a", []byte(groupName))
	w.Plain("b", e.topic)
	w.Plain("c", []byte(message.TopicAutoCreate))
	w.Int("d", int64(e.queues))
	w.Int("e", int64(e.queue))
	w.Int("f", 0)
	w.Plain("g", e.bornAt)
	w.Int("h", 0)
	w.Plain("i", e.properties)
	w.Int("j", 0)
	w.Bool("k", false)
	w.Bool("m", e.code == protocol.SendBatchMessage)
	e.head = w.BeginBody()
	e.queue = (e.queue + 1) % e.queues

	// FrameWriter.End would need a copy of the body.
	body := e.body[:messages*e.entryBytes]
	binary.BigEndian.PutUint32(e.head, uint32(len(e.head)+len(body)-lengthBytes))
	if _, err := out.Write(e.head); err != nil {
		return err
	}
	_, err := out.Write(body)
	return err
}

package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

var (
	errNoTopic     = errors.New("the floor server has no such topic; 'sluice bench send' creates it")
	errUnsupported = errors.New("this is 'sluice bench floor', which is not a broker and serves only 'sluice bench'")
)

// A floorConn is one connection of the floor server.
type floorConn struct {
	floor *floor
	conn  net.Conn
	out   []byte // responses for the end of the burst

	command   protocol.Command
	topicName string       // of the last send or pull
	topic     []floorQueue // its queues

	staged   stagedBurst
	receipts []byte // buffer

	unflushed []byte      // receipts for the next flush; guarded by floor.mu
	flushing  []byte      // receipts for the running flush; owned by the committer
	taken     wake.Signal // notified when the committer empties unflushed
}

func (f *floor) serveConn(ctx context.Context, conn net.Conn) (err error) {
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&err)
	c := &floorConn{floor: f, conn: conn, taken: wake.NewSignal()}
	frames := newFrameReader(burstReader{conn, func() error { return c.endBurst(ctx) }})
	for {
		frame, headerEnd, err := frames.next()
		if err != nil {
			return err
		}
		request, err := scanEnvelope(frame[:headerEnd], &c.command)
		if err != nil {
			return err
		}
		if err := c.handle(request, frame, headerEnd); err != nil {
			c.reject(request, err)
		}
		if len(c.out) > bufferBytes {
			if err := c.endBurst(ctx); err != nil {
				return err
			}
		}
	}
}

// handle stages a send, or adds the response to another request to c.out.
func (c *floorConn) handle(request envelope, frame []byte, headerEnd int) error {
	code := protocol.RequestCode(request.code)
	switch {
	case request.isResponse():
		return nil
	case code == protocol.SendMessage, code == protocol.SendMessageV2, code == protocol.SendBatchMessage:
		return c.stage(request, frame, headerEnd)
	case !request.wantsResponse():
		return nil
	}
	if err := c.command.Decode(frame[lengthBytes:]); err != nil {
		return err
	}
	switch code {
	case protocol.PullMessage:
		return c.pull(request)
	case protocol.GetTopicConfig:
		return c.describeTopic(request)
	case protocol.UpdateAndCreateTopic:
		return c.createTopic(request)
	}
	return errUnsupported
}

func (c *floorConn) respond(request envelope, code protocol.ResponseCode, remark string, body []byte) {
	if request.wantsResponse() {
		w := request.beginResponse(c.out, code, remark)
		c.out = w.End(append(w.BeginBody(), body...))
	}
}

func (c *floorConn) reject(request envelope, err error) {
	code := protocol.SystemError
	switch {
	case errors.Is(err, errNoTopic):
		code = protocol.TopicNotExist
	case errors.Is(err, errUnsupported):
		code = protocol.RequestCodeNotSupported
	}
	c.respond(request, code, err.Error(), nil)
}

// endBurst stores the staged sends, and writes the responses that need no flush.
func (c *floorConn) endBurst(ctx context.Context) error {
	if len(c.staged.sends) > 0 {
		c.store(ctx)
	}
	err := c.write(c.out)
	c.out = c.out[:0]
	return err
}

func (c *floorConn) write(responses []byte) error {
	if len(responses) == 0 {
		return nil
	}
	if err := c.conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := c.conn.Write(responses)
	return err
}

func (c *floorConn) queue(topic []byte, id int32) (*floorQueue, error) {
	if c.topic == nil || string(topic) != c.topicName {
		c.topicName = string(topic)
		if c.topic = c.floor.log.topic(c.topicName); c.topic == nil {
			return nil, errNoTopic
		}
	}
	if id < 0 || int(id) >= len(c.topic) {
		return nil, fmt.Errorf("topic %s has no queue %d", c.topicName, id)
	}
	return &c.topic[id], nil
}

// pull responds at once, without a filter. It stops adding records when they fill a buffer.
func (c *floorConn) pull(request envelope) error {
	var h protocol.PullMessageRequest
	if err := c.command.DecodeHeader(&h); err != nil {
		return err
	}
	queue, err := c.queue(h.Topic, h.QueueID)
	if err != nil {
		return err
	}
	log := c.floor.log
	entries, err := log.read(queue)
	if err != nil {
		return err
	}
	from := int(min(max(h.QueueOffset, 0), int64(len(entries))))
	next, code := from, protocol.PullNotFound
	for size := 0; next < len(entries) && next-from < int(h.MaxMsgNums); next++ {
		if size += len(recordAt(log.mapped, entries[next])); size > bufferBytes && next > from {
			break
		}
		code = protocol.Success
	}
	w := request.beginResponse(c.out, code, "")
	w.Int("suggestWhichBrokerId", 0)
	w.Int("nextBeginOffset", int64(next))
	w.Int("minOffset", 0)
	w.Int("maxOffset", int64(len(entries)))
	out := w.BeginBody()
	for _, at := range entries[from:next] {
		out = append(out, recordAt(log.mapped, at)...)
	}
	c.out = w.End(out)
	return nil
}

func (c *floorConn) describeTopic(request envelope) error {
	var h protocol.TopicRequest
	if err := c.command.DecodeHeader(&h); err != nil {
		return err
	}
	queues := int32(len(c.floor.log.topic(h.Topic)))
	if queues == 0 {
		return errNoTopic
	}
	body, err := protocol.Marshal(protocol.TopicConfig{
		TopicName: h.Topic, ReadQueueNums: queues, WriteQueueNums: queues,
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
	})
	if err == nil {
		c.respond(request, protocol.Success, "", body)
	}
	return err
}

func (c *floorConn) createTopic(request envelope) error {
	var h protocol.CreateTopicRequest
	if err := c.command.DecodeHeader(&h); err != nil {
		return err
	}
	err := c.floor.log.createTopic(h.Topic, int(h.WriteQueueNums))
	if err == nil {
		c.respond(request, protocol.Success, "", nil)
	}
	return err
}

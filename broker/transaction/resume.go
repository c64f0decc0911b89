package transaction

import (
	"context"

	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// Resume answers RESUME_CHECK_HALF_MESSAGE (323): the producers of a message that was given
// up are asked again, as if nobody had been before.
func (c *Coordinator) Resume(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var h protocol.ResumeCheckHalfMessageRequest
	if err := req.DecodeHeader(&h); err != nil {
		return nil, err
	}
	_, offset, err := message.ParseOffsetID(h.MsgID)
	if err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "%v", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return handler.Result(c.resume(offset))
}

func (c *Coordinator) resume(offset int64) error {
	m, err := c.message(offset)
	if err != nil || m.Topic != message.TopicTransactionCheckMax {
		return protocol.Errorf(protocol.SystemError, "offset %d of the log has no message of an abandoned transaction", offset)
	}
	by := &burst{from: c.o.Spool.Dispatched()}
	defer c.table.giveBack(by)
	was := int64(nowhere)
	if of, ok := c.origin(m.PreparedTransactionOffset, m.Properties); ok {
		was = c.table.whereNow(of)
		if c.table.isOpen(was) {
			return protocol.Errorf(protocol.IllegalOperation, "its producers are being asked already")
		}
		if _, err := c.table.claim(was, moved, by); err != nil && c.table.stateOf(was) != ended {
			return err
		}
	}
	if err := c.appendResumed(&m); err != nil {
		return err
	}
	if err := c.awaitCommit(); err != nil {
		return err
	}
	now := c.batch.Result(0)
	c.table.move(was, c.unit(m.Properties, now.PhysicalOffset))
	return nil
}

// appendResumed readdresses a message that was given up to the half topic, and appends it through c.batch.
func (c *Coordinator) appendResumed(m *message.Message) error {
	c.o.Deleting.Lock()
	defer c.o.Deleting.Unlock()
	if c.topicDeleted(m) {
		return protocol.Errorf(protocol.TopicNotExist, "cannot resume the transaction: its topic was deleted")
	}
	m.Topic, m.QueueID, m.PreparedTransactionOffset = message.TopicTransactionHalf, 0, 0
	setChecks(m, 0)
	c.batch.Reset()
	return commit.AppendVerbatim(c.o.Spool, &c.batch, []message.Message{*m})
}

// origin is the half message that a copy was made of; ok is false where Apache's broker made
// it, which does not say.
func (c *Coordinator) origin(of int64, properties []byte) (offset int64, ok bool) {
	if of > 0 {
		return of, true
	}
	if _, copied := message.Property(properties, message.PropertyTransactionCheckTimes); !copied {
		return 0, false
	}
	first, ok := c.half(0)
	return 0, ok && sameKey(first.Properties, properties)
}

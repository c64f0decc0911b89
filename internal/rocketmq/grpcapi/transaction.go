package grpcapi

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// A transactionID is the place of a half message.
type transactionID struct {
	broker                 string
	queueOffset, logOffset int64
}

func (id transactionID) String() string {
	return fmt.Sprintf("%d-%d-%s", uint64(id.queueOffset), uint64(id.logOffset), text(id.broker))
}

func parseTransactionID(s string) (transactionID, error) {
	if parts := strings.SplitN(s, "-", 3); len(parts) == 3 {
		queueOffset, queueErr := strconv.ParseUint(parts[0], 10, 64)
		logOffset, logErr := strconv.ParseUint(parts[1], 10, 64)
		if queueErr == nil && logErr == nil {
			return transactionID{parts[2], int64(queueOffset), int64(logOffset)}, nil
		}
	}
	return transactionID{}, failf(rmqv2.Code_INVALID_TRANSACTION_ID, "%.64q is not a transaction id of this cluster", s)
}

// endTransaction commits or rolls back. Unlike a remoting client, it waits until the broker has stored the decision.
func (c *call) endTransaction(req *rmqv2.EndTransactionRequest) (*rmqv2.EndTransactionResponse, error) {
	id, err := parseTransactionID(req.TransactionId)
	if err != nil {
		return nil, err
	}
	topic := req.GetTopic().GetName()
	h := &protocol.EndTransactionRequest{
		Topic: []byte(topic), ProducerGroup: []byte(producerGroup(topic)), TranStateTableOffset: id.queueOffset, CommitLogOffset: id.logOffset,
		FromTransactionCheck: req.Source == rmqv2.TransactionSource_SOURCE_SERVER_CHECK, MsgID: []byte(req.MessageId), TransactionID: []byte(req.MessageId),
	}
	switch req.Resolution {
	case rmqv2.TransactionResolution_COMMIT:
		h.CommitOrRollback = int32(message.TransactionCommit)
	case rmqv2.TransactionResolution_ROLLBACK:
		h.CommitOrRollback = int32(message.TransactionRollback)
	default: // the producer does not know yet, and will be asked again
		return &rmqv2.EndTransactionResponse{Status: statusOK}, nil
	}
	if _, err := c.session.requestAt(c.ctx, topic, id.broker, protocol.EndTransaction, h); err != nil {
		return nil, err
	}
	return &rmqv2.EndTransactionResponse{Status: statusOK}, nil
}

// checkTransaction passes a broker's question about an open transaction to a producer. If that fails, the broker asks again later.
func (s *session) checkTransaction(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var h protocol.CheckTransactionStateRequest
	var half message.Message
	if err := req.DecodeHeader(&h); err != nil {
		return nil, err
	}
	if err := message.Decode(req.Body, &half); err != nil {
		return nil, err
	}
	decompress(&half, s.o.maxPlain())
	if stream := s.table.nextProducer(s.shared, half.Topic); stream != nil {
		stream.send(&rmqv2.TelemetryCommand{Command: &rmqv2.TelemetryCommand_RecoverOrphanedTransactionCommand{
			RecoverOrphanedTransactionCommand: &rmqv2.RecoverOrphanedTransactionCommand{
				Message:       fromStored(&half, &rmqv2.Resource{Name: text(half.Topic)}),
				TransactionId: transactionID{h.BrokerName, h.TranStateTableOffset, h.CommitLogOffset}.String(),
			},
		}})
	}
	return nil, nil
}

package history

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
)

// ReadAll reads every queue of the topic from its beginning to its end, and
// fails the test when a message is not whole. A message becomes readable shortly
// after its acknowledgement, so it waits a while for the ends that are due; what
// is lost for good is the ledger's to tell.
func ReadAll(t *testing.T, who, addr string, ends map[int32]int64) Contents {
	t.Helper()
	all, err := Read(t.Context(), nil, addr, ends)
	if err != nil {
		t.Fatalf("%s: read back: %v", who, err)
	}
	return all
}

// Read is ReadAll on a network, and returns its error.
func Read(ctx context.Context, network sockets.Network, addr string, ends map[int32]int64) (Contents, error) {
	all := Contents{}
	ctx, cancel := context.WithTimeout(ctx, harness.Patience)
	defer cancel()
	err := harness.ConnectedOn(ctx, network, func(client *remoting.Client) error {
		for queue := range int32(Queues) {
			var records []Record
			var err error
			_ = harness.Eventually(func(context.Context) error {
				records, err = readQueue(ctx, client, addr, queue, records)
				if err == nil && int64(len(records)) < ends[queue] {
					return errShort
				}
				return nil
			})
			if err != nil {
				return fmt.Errorf("queue %d after %d messages: %w", queue, len(records), err)
			}
			all[queue] = records
		}
		return nil
	})
	return all, err
}

var errShort = errors.New("short queue")

// readQueue reads on behind records that were read before.
func readQueue(ctx context.Context, client *remoting.Client, addr string, queue int32, records []Record) ([]Record, error) {
	header := &protocol.PullMessageRequest{
		ConsumerGroup: []byte(Group), Topic: []byte(Topic), QueueID: queue, MaxMsgNums: 32, QueueOffset: int64(len(records)),
		SysFlag: protocol.PullSubscription, Subscription: []byte("*"), ExpressionType: []byte("TAG"),
	}
	for {
		answer, err := client.Call(ctx, addr, protocol.NewRequest(protocol.PullMessage, header, nil))
		if err != nil {
			return records, err
		}
		var h protocol.PullMessageResponse
		switch answer.ResponseCode() {
		case protocol.TopicNotExist: // nothing was ever sent
			return records, nil
		case protocol.Success, protocol.PullNotFound, protocol.PullRetryImmediately, protocol.PullOffsetMoved:
			if err := answer.DecodeHeader(&h); err != nil {
				return records, err
			}
		default:
			return records, answer.Err()
		}
		if h.MinOffset != 0 {
			return records, fmt.Errorf("the queue begins at %d", h.MinOffset)
		}
		if answer.ResponseCode() != protocol.Success {
			if h.MaxOffset != int64(len(records)) {
				return records, fmt.Errorf("offset %d: code %d %q, but the queue ends at %d", header.QueueOffset, answer.Code, answer.Remark, h.MaxOffset)
			}
			return records, nil
		}
		if records, err = appendRecords(records, answer.Body); err != nil {
			return records, err
		}
		header.QueueOffset = h.NextBeginOffset
	}
}

func appendRecords(records []Record, body []byte) ([]Record, error) {
	var failed error
	err := message.EachRecord(body, func(data []byte) bool {
		var m message.Message
		if failed = message.Decode(data, &m); failed != nil {
			return false
		}
		key, _ := m.Property(message.PropertyUniqueKey)
		failed = checkBody(key, m.Body)
		records = append(records, Record{key, m.QueueOffset})
		return failed == nil
	})
	if failed != nil {
		return records, failed
	}
	return records, err
}

package admin

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/internal/consume"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

const (
	// relayTimeout is how long a consumer may take to respond, as on Apache's broker. Tools wait for 15 s.
	relayTimeout = 10 * time.Second
	// statusTimeout and maxStatusCalls limit the time and the concurrency of the requests to all consumers of a group.
	statusTimeout  = 5 * time.Second
	maxStatusCalls = 16
	// maxStatusBytes limits the total size of their responses. More would not fit a frame.
	maxStatusBytes = remoting.DefaultMaxFrame - 64<<10
)

// Relay passes operators' requests to consumers, over the connections that the consumers have opened, and returns
// their responses.
type Relay struct {
	broker  string
	clients *clients.Table
	topics  *topics.Table
	groups  *groups.Table
	spool   *spool.Spool
	access  *access.Control
	log     *slog.Logger
}

// RunningInfo returns a consumer's runtime information (307).
func (r *Relay) RunningInfo(ctx context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GetConsumerRunningInfoRequest) (*protocol.Command, error) {
	return r.call(ctx, h.ConsumerGroup, h.ClientID, protocol.NewRequest(protocol.GetConsumerRunningInfo, h, nil))
}

// ConsumeDirectly makes a consumer process one stored message, and returns its result (309). Both the operator and
// the consumer must have the right to read the message.
func (r *Relay) ConsumeDirectly(ctx context.Context, conn *remoting.Conn, req *protocol.Command, h *protocol.ConsumeMessageDirectlyRequest) (*protocol.Command, error) {
	_, offset, err := message.ParseOffsetID(h.MsgID)
	if err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "msgId: %v", err)
	}
	record, err := query.RecordAt(r.spool, offset)
	if err == nil {
		err = mayReadRecord(r.access, conn, req, record)
	}
	if err != nil {
		return nil, err
	}
	if m, ok := r.clients.Member(h.ConsumerGroup, h.ClientID); ok {
		if !r.mayConsume(m.Conn, h.ConsumerGroup, record) {
			return nil, protocol.Errorf(protocol.NoPermission, "the user of consumer <%s> <%s> may not read this message", h.ConsumerGroup, h.ClientID)
		}
		record = consume.RecordsFor(protocol.Peer{Language: m.Client.Language, Version: m.Client.Version}, record)
	}
	h.BrokerName = r.broker
	if topic, ok := r.topics.Get(h.Topic); ok {
		h.TopicSysFlag = protocol.Some(topic.TopicSysFlag)
	}
	if group, ok := r.groups.Get(h.ConsumerGroup); ok {
		h.GroupSysFlag = protocol.Some(group.GroupSysFlag)
	}
	return r.call(ctx, h.ConsumerGroup, h.ClientID, protocol.NewRequest(protocol.ConsumeMessageDirectly, h, record))
}

func (r *Relay) mayConsume(c clients.Conn, group string, record []byte) bool {
	conn, remote := c.(*remoting.Conn)
	v, err := message.ViewOf(record)
	return err == nil && (!remote || r.access.MayConsume(conn, group, v.Topic(), v.Properties()))
}

// call sends a request to one consumer and returns its response, whatever its code.
func (r *Relay) call(ctx context.Context, group, client string, req *protocol.Command) (*protocol.Command, error) {
	member, ok := r.clients.Member(group, client)
	if !ok {
		return nil, protocol.Errorf(protocol.SystemError, "The Consumer <%s> <%s> not online", group, client)
	}
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	response, err := member.Conn.Call(ctx, req)
	switch {
	case errors.Is(err, remoting.ErrTimeout):
		return nil, protocol.Errorf(protocol.ConsumeMsgTimeout, "consumer <%s> <%s> Timeout: no answer within %v", group, client, relayTimeout)
	case err != nil:
		return nil, protocol.Errorf(protocol.SystemError, "invoke consumer <%s> <%s> Exception: %v", group, client, err)
	}
	return response, nil
}

// ConsumerStatus returns the offsets that each consumer of a group, or the named one, has in a topic (223). It omits
// the consumers that do not respond.
func (r *Relay) ConsumerStatus(ctx context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GetConsumerStatusRequest) (*protocol.Command, error) {
	members := r.clients.Connected(h.Group)
	if len(members) == 0 {
		return nil, protocol.Errorf(protocol.SystemError, "No Any Consumer online in the consumer group: [%s]", h.Group)
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s := statusCollector{offsets: map[string]map[protocol.MessageQueue]int64{}}
	var calls errgroup.Group
	calls.SetLimit(maxStatusCalls)
	for i, m := range members {
		if h.ClientAddr != "" && h.ClientAddr != m.ClientID || i > 0 && members[i-1].ClientID == m.ClientID {
			continue
		}
		calls.Go(func() error {
			request := protocol.GetConsumerStatusRequest{Topic: h.Topic, Group: h.Group}
			response, err := m.Conn.Call(ctx, protocol.NewRequest(protocol.GetConsumerStatusFromClient, &request, nil))
			if err == nil {
				err = s.add(m.ClientID, response)
			}
			if err != nil {
				r.log.Info("cannot get a consumer's offsets", "group", h.Group, "client", m.ClientID, "err", err)
			}
			return nil
		})
	}
	_ = calls.Wait()
	return protocol.NewJSONResponse(nil, protocol.ConsumerStatusBody{
		ConsumerTable: s.offsets, MessageQueueTable: map[protocol.MessageQueue]int64{},
	})
}

// A statusCollector collects the responses of a group's consumers. It is safe for concurrent use.
type statusCollector struct {
	mu      sync.Mutex
	bytes   int
	offsets map[string]map[protocol.MessageQueue]int64 // by client id
}

var errStatusTooLarge = errors.New("the answers of the others fill a frame")

func (s *statusCollector) add(client string, response *protocol.Command) error {
	if err := response.Err(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += len(response.Body)
	if s.bytes > maxStatusBytes {
		return errStatusTooLarge
	}
	var status protocol.ConsumerStatusBody
	if err := protocol.UnmarshalRequest(response.Body, &status); err != nil {
		return err
	}
	s.offsets[client] = status.MessageQueueTable
	return nil
}

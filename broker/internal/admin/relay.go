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
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/query"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

const (
	// relayTimeout is how long a consumer may take for one question, as on Apache's
	// broker; tools wait for 15 s.
	relayTimeout = 10 * time.Second
	// surveyTimeout and surveyAtOnce are for a question to every consumer of a group.
	surveyTimeout = 5 * time.Second
	surveyAtOnce  = 16
	// surveyBytes bounds what their answers take together: more would not fit a frame.
	surveyBytes = remoting.DefaultMaxFrame - 64<<10
)

// relay passes on what operators ask of consumers, over the connection that the
// consumer has made, and hands its answer back: 307, 309 and 223.
type Relay struct {
	broker  string
	clients *clients.Table
	topics  *topics.Table
	groups  *groups.Table
	spool   *spool.Spool
	access  *access.Control
	log     *slog.Logger
}

// RunningInfo answers 307: how a consumer is doing.
func (r *Relay) RunningInfo(ctx context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GetConsumerRunningInfoRequest) (*protocol.Command, error) {
	return r.ask(ctx, h.ConsumerGroup, h.ClientID, protocol.NewRequest(protocol.GetConsumerRunningInfo, h, nil))
}

// ConsumeDirectly answers 309: a consumer is given one stored message, and says what came
// of it.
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
	return r.ask(ctx, h.ConsumerGroup, h.ClientID, protocol.NewRequest(protocol.ConsumeMessageDirectly, h, record))
}

func (r *Relay) mayConsume(c clients.Conn, group string, record []byte) bool {
	conn, remote := c.(*remoting.Conn)
	v, err := message.ViewOf(record)
	return err == nil && (!remote || r.access.MayConsume(conn, group, v.Topic(), v.Properties()))
}

// ask sends a request to one consumer and returns its answer, whatever it says.
func (r *Relay) ask(ctx context.Context, group, client string, req *protocol.Command) (*protocol.Command, error) {
	member, ok := r.clients.Member(group, client)
	if !ok {
		return nil, protocol.Errorf(protocol.SystemError, "The Consumer <%s> <%s> not online", group, client)
	}
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	answer, err := member.Conn.Call(ctx, req)
	switch {
	case errors.Is(err, remoting.ErrTimeout):
		return nil, protocol.Errorf(protocol.ConsumeMsgTimeout, "consumer <%s> <%s> Timeout: no answer within %v", group, client, relayTimeout)
	case err != nil:
		return nil, protocol.Errorf(protocol.SystemError, "invoke consumer <%s> <%s> Exception: %v", group, client, err)
	}
	return answer, nil
}

// ConsumerStatus answers 223: the offsets that each consumer of a group, or the one that is
// named, has in a topic. Those that do not answer are left out.
func (r *Relay) ConsumerStatus(ctx context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GetConsumerStatusRequest) (*protocol.Command, error) {
	members := r.clients.Connected(h.Group)
	if len(members) == 0 {
		return nil, protocol.Errorf(protocol.SystemError, "No Any Consumer online in the consumer group: [%s]", h.Group)
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	s := survey{offsets: map[string]map[protocol.MessageQueue]int64{}}
	var asking errgroup.Group
	asking.SetLimit(surveyAtOnce)
	for i, m := range members {
		if h.ClientAddr != "" && h.ClientAddr != m.ClientID || i > 0 && members[i-1].ClientID == m.ClientID {
			continue
		}
		asking.Go(func() error {
			question := protocol.GetConsumerStatusRequest{Topic: h.Topic, Group: h.Group}
			answer, err := m.Conn.Call(ctx, protocol.NewRequest(protocol.GetConsumerStatusFromClient, &question, nil))
			if err == nil {
				err = s.add(m.ClientID, answer)
			}
			if err != nil {
				r.log.Info("a consumer does not tell its offsets", "group", h.Group, "client", m.ClientID, "err", err)
			}
			return nil
		})
	}
	_ = asking.Wait()
	return protocol.NewJSONResponse(nil, protocol.ConsumerStatusBody{
		ConsumerTable: s.offsets, MessageQueueTable: map[protocol.MessageQueue]int64{},
	})
}

// A survey collects the answers of a group's consumers.
type survey struct {
	mu      sync.Mutex
	bytes   int
	offsets map[string]map[protocol.MessageQueue]int64 // by client id
}

var errSurveyFull = errors.New("the answers of the others fill a frame")

func (s *survey) add(client string, answer *protocol.Command) error {
	if err := answer.Err(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes += len(answer.Body); s.bytes > surveyBytes {
		return errSurveyFull
	}
	var told protocol.ConsumerStatusBody
	if err := protocol.UnmarshalRequest(answer.Body, &told); err != nil {
		return err
	}
	s.offsets[client] = told.MessageQueueTable
	return nil
}

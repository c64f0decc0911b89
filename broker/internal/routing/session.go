package routing

import (
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// A Session tracks which topics one name server has of this broker. It is not safe for concurrent use.
type Session struct {
	registrar    *Registrar
	server       string
	registered   topicSet  // what the server has; its topics are nil if that is unknown
	nextComplete time.Time // when the next complete registration is due
	// conn carried the last registration. A name server forgets a broker when that connection closes.
	conn *remoting.Conn
}

// NewSession returns a Session whose first Update is a complete registration. Run has one for each name server.
func (r *Registrar) NewSession(server string) *Session { return &Session{registrar: r, server: server} }

// Update sends the name server a registration, if one is due.
func (s *Session) Update(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	conn, err := s.registrar.client.Conn(ctx, s.server)
	if err != nil {
		return err
	}
	if conn != s.conn {
		s.conn, s.registered = conn, topicSet{}
	}
	current := s.registrar.currentTopics()
	reg, err := s.next(ctx, current)
	if err != nil || len(reg.body) == 0 {
		return err
	}
	s.registered = topicSet{}
	response, err := s.registrar.client.Call(ctx, s.server, protocol.NewRequest(protocol.RegisterBroker, &reg.header, reg.body))
	if err == nil {
		err = response.Err()
	} else if errors.Is(err, remoting.ErrTimeout) {
		conn.Close() // TCP would retransmit at growing intervals until long after the host is back
	}
	if err == nil {
		s.registered = current
		s.registrar.reportMaster(response)
	}
	return err
}

// next returns the registration to send: one with the new and changed topics, an empty one if there are none, or a
// complete one if that is due. Only a complete registration removes deleted topics.
func (s *Session) next(ctx context.Context, current topicSet) (registration, error) {
	if s.registered.topics != nil && s.registered.permission == current.permission && time.Now().Before(s.nextComplete) {
		changed := current.changedSince(s.registered.topics)
		if len(changed) == 0 && !s.registrar.seeksMaster() {
			return registration{}, nil
		}
		if s.serverHasVersion(ctx, s.registrar.version(s.registered.topics)) {
			return s.registrar.encode(current.topics, changed, false)
		}
	}
	s.nextComplete = time.Now().Add(s.registrar.interval)
	return s.registrar.encodeAll(current)
}

// serverHasVersion asks the name server whether it still has the last registration. After a restart it would treat
// the changed topics as the broker's only ones.
func (s *Session) serverHasVersion(ctx context.Context, version protocol.DataVersion) bool {
	body, err := protocol.Marshal(version)
	if err != nil {
		return false
	}
	response, err := s.registrar.client.Call(ctx, s.server, protocol.NewRequest(protocol.QueryDataVersion, &protocol.QueryDataVersionRequest{
		BrokerName: s.registrar.header.BrokerName, BrokerAddr: s.registrar.header.BrokerAddr,
		ClusterName: s.registrar.header.ClusterName, BrokerID: s.registrar.header.BrokerID,
	}, body))
	var h protocol.QueryDataVersionResponse
	return err == nil && response.Err() == nil && response.DecodeHeader(&h) == nil && !h.Changed
}

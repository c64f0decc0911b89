package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward"
)

// NewClient makes a client with the sender's addresses and credentials, for the caller to run.
func (s *Driver) NewClient() (*client.Client, error) {
	return client.New(client.Options{
		NameServers: s.o.NameServers, Network: s.o.Network, TLS: s.o.TLS, Signer: s.o.Signer, CallTimeout: s.o.Timeout,
		OnOutcome: loginObserver{s.link}.observe,
	})
}

// Probe tells whether a name server answers the sender and accepts its credentials.
func (s *Driver) Probe(ctx context.Context) error {
	if _, err := s.client.QueryRoute(ctx, lookup.ProbeTopic); !errors.Is(err, client.ErrTopicNotFound) && !forward.Forbidden(err) {
		return err
	}
	return nil
}

// Verify returns nil if a name server and a master, preferably one of topic, accept the sender's credentials.
// After a success it sends nothing while the session with that master lasts and no report fails. Do not call it
// concurrently with itself or SendReport.
func (s *Driver) Verify(ctx context.Context, topic string) error {
	r := &s.reports
	if r.expire(); r.verified {
		return nil
	}
	r.witness = nil
	masters, err := s.findMasters(ctx, topic)
	for _, addr := range masters {
		if err = s.conn(addr).logIn(ctx); err == nil {
			r.witness = s.conn(addr).kept.Load()
			break
		}
	}
	r.verified = err == nil
	return err
}

// verifySluice is forward.Features.VerifySluice. It asks each master for a cursor that no source uses.
func (s *Driver) verifySluice(ctx context.Context, topic string) error {
	if s.Ledger().OnlyUsedCursors(s.cluster) {
		return nil
	}
	masters, err := s.findMasters(ctx, topic)
	if len(masters) == 0 {
		return cmp.Or(err, errHidden)
	}
	for _, addr := range masters {
		_, err = s.conn(addr).openCursor(ctx, &forward.Note{Epoch: "probe"}, topic, "")
		if err != nil {
			return err
		}
	}
	return nil
}

// askTime is forward.Features.AskTime. Apache's brokers respond without a time.
func (s *Driver) askTime(ctx context.Context, topic string) error {
	masters, err := s.findMasters(ctx, topic)
	for _, addr := range masters {
		err = s.conn(addr).askTime(ctx)
		if err == nil {
			break
		}
	}
	return err
}

func (c *brokerConn) askTime(ctx context.Context) error {
	if err := c.keep(ctx); err != nil { // first, so that the time of connecting does not blur the response
		return err
	}
	req, began := c.heartbeatRequest(), time.Now()
	req.AddField(fleet.FieldTime, "?")
	resp, err := c.s.client.Call(ctx, c.addr, req)
	if err != nil {
		return fmt.Errorf("broker %s: %w", c.addr, err)
	}
	if _, told := resp.Fields.Get(fleet.FieldTime); told {
		c.s.link.NoteTime(fleet.ToldTime(resp.Body), time.Since(began))
	}
	return nil
}

// logIn makes a request that needs credentials and no permission, and leaves the broker with a session.
func (c *brokerConn) logIn(ctx context.Context) error {
	if c.session() == nil {
		return c.keep(ctx)
	}
	if _, err := c.heartbeat(ctx); err != nil {
		return fmt.Errorf("broker %s: %w", c.addr, err)
	}
	return nil
}

// findMasters returns the addresses of the masters of a topic, or else of any, ordered by name. It returns
// neither masters nor an error if the name server does not let the sender see any.
func (s *Driver) findMasters(ctx context.Context, topic string) (masters []string, err error) {
	brokers, err := s.findBrokers(ctx, topic)
	if errors.Is(err, errHidden) {
		return nil, nil
	}
	slices.SortFunc(brokers, func(a, b protocol.BrokerData) int { return strings.Compare(a.BrokerName, b.BrokerName) })
	for _, b := range brokers {
		if addr, ok := b.BrokerAddrs[0]; ok {
			masters = append(masters, addr)
		}
	}
	if err == nil && len(masters) == 0 {
		err = errors.New("no master broker is registered with the name server")
	}
	return masters, err
}

var errHidden = errors.New("the name server does not list its brokers")

// findBrokers returns the brokers of a topic, or else of the default topic or the cluster.
func (s *Driver) findBrokers(ctx context.Context, topic string) ([]protocol.BrokerData, error) {
	for _, name := range [...]string{topic, client.DefaultTopic} {
		route, err := s.client.QueryRoute(ctx, name)
		if err == nil {
			return route.BrokerDatas, nil
		}
		if !errors.Is(err, client.ErrTopicNotFound) && !forward.Forbidden(err) {
			return nil, err
		}
	}
	resp, err := s.client.CallNameServer(ctx, func() *protocol.Command { return protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil) })
	if err != nil {
		return nil, err
	}
	if resp.Err() != nil {
		return nil, errHidden
	}
	var cluster protocol.ClusterInfo
	err = protocol.Unmarshal(resp.Body, &cluster)
	return slices.Collect(maps.Values(cluster.BrokerAddrTable)), err
}

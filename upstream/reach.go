package upstream

import (
	"context"
	"errors"
	"net"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/client"
)

// NewClient makes a client with the sender's addresses and credentials, for the caller to run.
func (s *RocketMQ) NewClient() (*client.Client, error) {
	return client.New(client.Options{NameServers: s.o.NameServers, Network: s.o.Network, TLS: s.o.TLS, Signer: s.o.Signer, CallTimeout: s.o.Timeout})
}

// Dial makes a connection with the sender's addresses and credentials, for the caller to
// close. It does not reconnect.
func (s *NATS) Dial(ctx context.Context) (*nats.Conn, error) {
	nc, _, err := s.dial(ctx, func(c net.Conn) net.Conn { return c }, nats.PingInterval(pingInterval), nats.FlusherTimeout(s.o.AckTimeout))
	return nc, err
}

// Probe tells whether a name server answers the sender. That it does not know a topic is an answer.
func (s *RocketMQ) Probe(ctx context.Context) error {
	if _, err := s.client.QueryRoute(ctx, "SLUICE_PROBE"); !errors.Is(err, client.ErrTopicNotFound) {
		return err
	}
	return nil
}

// Probe tells whether a server lets the sender in.
func (s *NATS) Probe(ctx context.Context) error {
	nc, err := s.Dial(ctx)
	if err == nil {
		nc.Close()
	}
	return err
}

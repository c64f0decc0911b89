package harness

import (
	"context"
	endian "encoding/binary"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// Ask sends one request on a connection of its own, and returns the answer
// whatever its code.
func Ask(ctx context.Context, addr string, code protocol.RequestCode, h protocol.Header) (*protocol.Command, error) {
	var answer *protocol.Command
	err := Connected(ctx, func(client *remoting.Client) (err error) {
		answer, err = client.Call(ctx, addr, protocol.NewRequest(code, h, nil))
		return err
	})
	return answer, err
}

// Exchange sends a request as it is over a connection, and returns its answer.
func Exchange(conn net.Conn, req *protocol.Command) (*protocol.Command, error) {
	_ = conn.SetDeadline(time.Now().Add(Patience))
	if _, err := conn.Write(req.AppendTo(nil)); err != nil {
		return nil, err
	}
	for {
		var length [4]byte
		if _, err := io.ReadFull(conn, length[:]); err != nil {
			return nil, err
		}
		frame := make([]byte, endian.BigEndian.Uint32(length[:]))
		if _, err := io.ReadFull(conn, frame); err != nil {
			return nil, err
		}
		var answer protocol.Command
		if err := answer.Decode(frame); err != nil || answer.IsResponse() { // a broker may ask or tell something meanwhile
			return &answer, err
		}
	}
}

// Connected runs f with a client that lives as long.
func Connected(ctx context.Context, f func(client *remoting.Client) error) error {
	return ConnectedOn(ctx, nil, f)
}

// ConnectedOn is Connected on a network. nil is the operating system's.
func ConnectedOn(ctx context.Context, network sockets.Network, f func(client *remoting.Client) error) error {
	client := remoting.NewClient(remoting.ClientOptions{Network: network})
	running, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = client.Run(running)
	}()
	defer func() { stop(); <-ended }()
	return f(client)
}

// HTTPClient returns a client with connections of its own on a network. nil is the operating system's.
func HTTPClient(network sockets.Network) *http.Client {
	return &http.Client{Timeout: Patience, Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return sockets.OrSystem(network).Dial(ctx, address)
		},
	}}
}

// BrokerAnswers tells whether a broker answers requests.
func BrokerAnswers(addr string) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		answer, err := Ask(ctx, addr, protocol.GetBrokerRuntimeInfo, nil)
		if err != nil {
			return err
		}
		return answer.Err()
	}
}

package admin

import (
	"context"
	"log/slog"
	"net/netip"
	"testing"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// unresponsiveConn is the connection of a client that accepts requests and never responds.
type unresponsiveConn struct{ clients.Conn }

func (unresponsiveConn) ID() uint64                 { return 1 }
func (unresponsiveConn) RemoteAddr() netip.AddrPort { return netip.AddrPort{} }
func (unresponsiveConn) Context() context.Context   { return context.Background() }
func (unresponsiveConn) Call(ctx context.Context, _ *protocol.Command) (*protocol.Command, error) {
	<-ctx.Done()
	return nil, &remoting.CallError{Sent: true, Err: remoting.ErrTimeout}
}

func TestRequestToAnUnresponsiveConsumerTimesOut(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		table := clients.New(clients.Options{})
		_, err := table.Heartbeat(unresponsiveConn{}, clients.Client{}, &protocol.HeartbeatData{
			ClientID: "c", ConsumerDataSet: []protocol.ConsumerData{{GroupName: "g"}},
		}, 0)
		if err != nil {
			t.Fatal(err)
		}
		r := &Relay{clients: table, log: slog.New(slog.DiscardHandler)}
		request := protocol.NewRequest(protocol.GetConsumerRunningInfo, &protocol.GetConsumerRunningInfoRequest{ConsumerGroup: "g", ClientID: "c"}, nil)
		_, err = handler.WithHeader(r.RunningInfo)(context.Background(), nil, request)
		if e := protocol.AsError(err); e == nil || e.Code != protocol.ConsumeMsgTimeout {
			t.Errorf("error %v, want code 207", err)
		}
	})
}

package broker

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// startRelay starts a Standby whose master is a server with the given routes.
func startRelay(t *testing.T, routes remoting.Table) (slave *testSlave, stopMaster func()) {
	t.Helper()
	master, err := remoting.NewServer(remoting.ServerOptions{Listen: "127.0.0.1:0", Network: network}, routes)
	noError(t, err)
	stopMaster = background(t, "master", master.Run)
	return startSlave(t, t.TempDir(), func(o *Options, _ *spool.Options) {
		o.Network = network
		o.Replication.DialMaster = func(ctx context.Context, _ netip.AddrPort) (net.Conn, error) {
			return network.Dial(ctx, master.Addr().String())
		}
	}), stopMaster
}

func apacheRequest(code protocol.RequestCode, body string) *protocol.Command {
	req := protocol.NewRequest(code, nil, []byte(body))
	req.Language = protocol.LanguageJava
	return req
}

func echoBody(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	return protocol.NewResponse(protocol.Success, "", nil, req.Body), nil
}

func TestStandbyRelaysOnlyWhatNeedsIt(t *testing.T) {
	simulate(t, func(t *testing.T) {
		routes := remoting.Table{protocol.LandMessages: {Handler: echoBody}}
		for _, code := range relayedCodes {
			routes[code] = remoting.Route{Handler: echoBody}
		}
		slave, stopMaster := startRelay(t, routes)
		for i, code := range relayedCodes {
			req := apacheRequest(code, strings.Repeat("x", i*smallFrame/4))
			req.Coding = protocol.Coding(i % 2)
			if resp := slave.ask(req); resp.Err() != nil || len(resp.Body) != len(req.Body) {
				t.Errorf("%v: %v with %d bytes", code, resp.Err(), len(resp.Body))
			}
			if needs, _ := rights.Of(code); needs.Asker == rights.Operators {
				t.Errorf("%v is for operators, whose rights depend on the host that they ask", code)
			}
		}
		slave.want(slave.ask(apacheRequest(protocol.LandMessages, "")), protocol.ServiceNotAvailable)
		slave.want(slave.send("t", 0, "", "from the SDK"), protocol.ServiceNotAvailable)
		stopMaster()
		synctest.Wait()
		slave.want(slave.ask(apacheRequest(protocol.SendMessageV2, "")), protocol.ServiceNotAvailable)
	})
}

func TestRelayedRequestWithoutAResponseIsNeitherRejectedNorRepeated(t *testing.T) {
	simulate(t, func(t *testing.T) {
		received := make(chan struct{}, 2)
		slave, _ := startRelay(t, remoting.Table{protocol.SendMessageV2: {
			Handler: func(_ context.Context, c *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
				received <- struct{}{}
				c.Close()
				return nil, remoting.ErrClosed
			},
		}})
		_, err := slave.client.Call(t.Context(), slave.addr, apacheRequest(protocol.SendMessageV2, ""))
		if !errors.Is(err, remoting.ErrUnknown) || errors.Is(err, remoting.ErrTimeout) || len(received) != 1 {
			t.Errorf("the master got %d requests, and the client: %v", len(received), err)
		}
	})
}

func TestMasterReachesARelayedClient(t *testing.T) {
	simulate(t, func(t *testing.T) {
		slave, _ := startRelay(t, remoting.Table{protocol.SendMessageV2: {
			Handler: func(ctx context.Context, c *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
				return c.Call(ctx, protocol.NewRequest(protocol.PushReplyMessageToClient, nil, []byte("reply")))
			},
		}})
		client := connect(t, slave.addr, remoting.Table{protocol.PushReplyMessageToClient: {Handler: echoBody}})
		if resp := client.ask(apacheRequest(protocol.SendMessageV2, "")); string(resp.Body) != "reply" {
			t.Errorf("%v: %q", resp.Err(), resp.Body)
		}
	})
}

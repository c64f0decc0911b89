package node_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

func TestGRPCClientsOfBothReplicasFollowAHandOver(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	for store, listener := range map[string]node.ListenerName{"broker": node.BrokerGRPC, "sidecar": node.SidecarGRPC} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			network := memnet.New()
			if store == "broker" {
				nodetest.Start(t, network, t.TempDir(), "roles=namesrv")
			}
			p := newPair(t, network, store, "grpc.listen=127.0.0.1:0").start()
			clients := []*grpctest.Client{
				grpctest.New(t, network.Dial, p.master.Addr(listener), nil), grpctest.New(t, network.Dial, p.slave.Addr(listener), nil),
			}
			var sent []string
			for round := range 3 {
				for i, c := range clients {
					body := fmt.Sprint(round, i)
					sent = append(sent, body)
					eventually(t, func() error { // as an SDK does
						m := grpctest.NewMessage("demo", body)
						if status := c.Send(m).Status; status.GetCode() != rmqv2.Code_OK {
							return fmt.Errorf("send: %+v", status)
						}
						return nil
					})
				}
				p.switchRoles(handOver)
			}
			for i, c := range clients {
				missing := slices.Clone(sent)
				eventually(t, func() error {
					status, messages := c.Receive(t.Context(), grpctest.NewReceive("demo", fmt.Sprint("group-", i)))
					for _, m := range messages {
						missing = slices.DeleteFunc(missing, func(body string) bool { return body == string(m.Body) })
					}
					if len(missing) > 0 {
						return fmt.Errorf("client %d lacks %q: %+v", i, missing, status)
					}
					return nil
				})
			}
		})
	}
}

func TestOnlyAConfiguredGRPCPortMustBeFree(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	const address = configs.DefaultGRPCListen
	network := memnet.New()
	bound := func(settings ...string) (string, error) {
		n, err := node.OpenWithGRPCFallback(nodetest.Options(network, t.TempDir(), settings...), address)
		if err != nil {
			return "", err
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		return n.Addr(node.BrokerGRPC), n.Run(ended)
	}
	expect := func(want string, settings ...string) {
		t.Helper()
		if got, err := bound(settings...); got != want || err != nil {
			t.Errorf("with %q the gRPC listener is %q, want %q: %v", settings, got, want, err)
		}
	}
	expect(address)
	expect("", "grpc.listen=")
	expect("", "sidecar.inputs.http.listen="+address)
	taken, err := network.Listen(address)
	must(t, err)
	defer func() { must(t, taken.Close()) }()
	expect("")
	if _, err := bound("grpc.listen=" + address); !errors.Is(err, syscall.EADDRINUSE) || !strings.HasPrefix(err.Error(), "grpc.listen:") {
		t.Errorf("with the configured port in use: %v", err)
	}
}

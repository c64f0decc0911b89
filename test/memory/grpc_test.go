//go:build system && !race

package memory

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/durationpb"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
)

func TestPeakMemoryOfAGRPCEndpoint(t *testing.T) {
	address := harness.FreeAddr(t)
	start := func(t *testing.T) server {
		s := server{remoting: harness.FreeAddr(t)}
		s.child = harness.Launch(t, "broker", harness.WriteConfig(t, "broker",
			`{roles: [broker], data: %s, broker: {listen: "%s", namesrv: [], vip_channel: false, flush: async}, grpc: {listen: "%s"}}`, t.TempDir(), s.remoting, address))
		s.child.Ready(harness.BrokerAnswers(s.remoting))
		return s
	}
	const clients = 48
	each := func(t *testing.T, f func(*grpctest.Client)) {
		var all sync.WaitGroup
		for range clients {
			all.Go(func() { f(grpctest.New(t, sockets.Dial, address, nil)) })
		}
		all.Wait()
	}
	body := strings.Repeat("x", 4*mib)
	checkLoads(t, start, load{"large sends", func(t *testing.T, _ server) {
		each(t, func(c *grpctest.Client) {
			if status := c.Send(grpctest.NewMessage("t", body)).Status; status.GetCode() != rmqv2.Code_OK {
				t.Errorf("send: %+v", status)
			}
		})
	}}, load{"large receives", func(t *testing.T, _ server) {
		each(t, func(c *grpctest.Client) {
			request := grpctest.NewReceive("t", "g")
			request.InvisibleDuration, request.LongPollingTimeout = durationpb.New(time.Hour), durationpb.New(time.Minute)
			if status, messages := c.Receive(t.Context(), request); len(messages) != 1 {
				t.Errorf("received %d messages: %+v", len(messages), status)
			}
		})
	}})
}

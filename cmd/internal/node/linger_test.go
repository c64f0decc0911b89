package node_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

// A burstNetwork records the most frames that one Read and one Write of its dialed connections have carried.
type burstNetwork struct {
	*memnet.Network
	read, written atomic.Int32
}

type burstConn struct {
	net.Conn
	network *burstNetwork
}

func (n *burstNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return burstConn{c, n}, nil
}

func recordBurst(most *atomic.Int32, p []byte) {
	var frames int32
	for ; len(p) > 4; frames++ {
		p = p[min(4+uint64(binary.BigEndian.Uint32(p)), uint64(len(p))):]
	}
	most.Store(max(most.Load(), frames))
}

func (c burstConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	recordBurst(&c.network.read, p[:n])
	return n, err
}

func (c burstConn) Write(p []byte) (int, error) {
	recordBurst(&c.network.written, p)
	return c.Conn.Write(p)
}

func TestATickIsOneWriteEachWay(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const queues = 4
		network := &burstNetwork{Network: memnet.New()}
		nodetest.Start(t, network.Network, t.TempDir(), "roles=namesrv,broker")
		edge := nodetest.Start(t, network, t.TempDir(), "roles=sidecar", upstreamKey+"linger=1s")
		producer := http.Client{Transport: &http.Transport{DialContext: network.DialContext, DisableKeepAlives: true}}
		for range 3 { // the first rounds create the topics and open the cursors of their queues
			network.read.Store(0)
			network.written.Store(0)
			for i := range queues + 1 { // the first leaves at once
				url := fmt.Sprintf("http://%s/v1/topics/t%d/messages", edge.Addr(node.SidecarHTTP), i)
				request, err := http.NewRequest(http.MethodPost, url, strings.NewReader("reading"))
				must(t, err)
				request.Header.Set("X-Sluice-Ordering-Key", "key") // the same queue in each round
				response, err := producer.Do(request)
				must(t, err)
				must(t, response.Body.Close())
				time.Sleep(107 * time.Millisecond)
			}
			time.Sleep(2 * time.Second)
		}
		if read, written := network.read.Load(), network.written.Load(); read != queues || written != queues {
			t.Errorf("%d requests in one write and %d responses in one read, want %d", written, read, queues)
		}

		post(t, network.Network, edge, "leaves at once")
		post(t, network.Network, edge, "waits")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		_, err := edge.Sidecar().Drain(ctx)
		must(t, err)
	})
}

func TestAMessageThatIsAcknowledgedAsWrittenIsFlushedAndForwarded(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker")
		edge := nodetest.Start(t, network, t.TempDir(), "roles=sidecar", "sidecar.streams=[{name: default, ack: written}]")
		for want := uint64(1); want <= 3; want++ {
			time.Sleep(1100 * time.Millisecond) // out of step with the store's own chores
			post(t, network, edge, "reading")
			time.Sleep(100 * time.Millisecond)
			if got := edge.Sidecar().Status().Upstreams[0].Sender.Stored; got != want {
				t.Fatalf("%d messages are forwarded, want %d", got, want)
			}
		}
	})
}

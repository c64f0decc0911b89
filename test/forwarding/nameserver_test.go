package forwarding

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

const (
	brokersPerCluster = 2
	queuesPerBroker   = 4 // of which a route may show fewer
	readWrite         = protocol.PermRead | protocol.PermWrite
)

// A nameServer gives all topics one route, which the test controls.
type nameServer struct {
	t          *testing.T
	cluster    string
	host, port string
	brokers    [brokersPerCluster]string // addresses; set before the first request
	queues     atomic.Pointer[[brokersPerCluster]int32]
}

func startNameServer(t *testing.T, network *memnet.Network, cluster, host string) *nameServer {
	s := &nameServer{t: t, cluster: cluster, host: host}
	s.queues.Store(&[...]int32{2, 2})
	server, err := remoting.NewServer(remoting.ServerOptions{Listen: "127.0.0.1:0", Network: network},
		remoting.Table{protocol.GetRouteInfoByTopic: {Handler: s.route, Inline: true}})
	must(t, err)
	_, s.port, err = net.SplitHostPort(server.Addr().String())
	must(t, err)
	runUntilCleanup(t, server.Run)
	return s
}

func (s *nameServer) route(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	var route protocol.TopicRouteData
	for i, n := range s.queues.Load() {
		if name := s.brokerName(i); n > 0 {
			address := strings.Replace(s.brokers[i], linkHost, s.host, 1)
			route.BrokerDatas = append(route.BrokerDatas, protocol.BrokerData{Cluster: s.cluster, BrokerName: name, BrokerAddrs: map[int64]string{0: address}})
			route.QueueDatas = append(route.QueueDatas, protocol.QueueData{BrokerName: name, ReadQueueNums: n, WriteQueueNums: n, Perm: readWrite})
		}
	}
	return protocol.NewJSONResponse(nil, &route)
}

func (s *nameServer) brokerName(i int) string { return fmt.Sprintf("%s-%d", s.cluster, i) }

func (s *nameServer) settings(host string) object {
	return object{"kind": "rocketmq", "namesrv": []string{net.JoinHostPort(host, s.port)}}
}

func (s *nameServer) newSender(l *link) (forward.Sender, error) {
	return rocketmq.New(rocketmq.Options{NameServers: []string{net.JoinHostPort(linkHost, s.port)}, Network: l})
}

// changeRoute changes the queue counts. One broker may leave the route, and keeps running.
func (s *nameServer) changeRoute(rng *rand.Rand) {
	var queues [brokersPerCluster]int32
	for i := range queues {
		queues[i] = 1 + rng.Int32N(queuesPerBroker)
	}
	if rng.IntN(2) == 0 {
		queues[rng.IntN(len(queues))] = 0
	}
	s.t.Logf("\tqueues per broker: %v", queues)
	s.queues.Store(&queues)
}

func runUntilCleanup(t *testing.T, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
}

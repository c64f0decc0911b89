//go:build interop

package bench

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/test/harness"
)

const streamSubject = "load"

func jetStreamName() string { return fmt.Sprintf("jetstream-r%d", *streamReplicas) }

// startJetStream starts a cluster with one file stream that has a replica on each server. The address is that of
// the stream's leader.
func (p programs) startJetStream(b *testing.B) (s runningServer) {
	var routes, urls []string
	for range *streamReplicas {
		routes = append(routes, freeAddress(b))
		urls = append(urls, fmt.Sprintf("%q", "nats://"+routes[len(routes)-1]))
	}
	addresses := map[string]string{} // by server name
	var nodes []process
	for i, route := range routes {
		name := fmt.Sprint("n", i)
		addresses[name] = freeAddress(b)
		nodes = append(nodes, p.start(b, addresses[name], fmt.Sprintf(
			"listen: %q\nserver_name: %s\njetstream {store_dir: data}\ncluster {name: bench, listen: %q, routes: [%s]}",
			addresses[name], name, route, strings.Join(urls, ", ")), "nats-server"))
	}
	conn, err := nats.Connect(addresses["n0"], nats.Timeout(harness.Patience))
	must(b, err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	must(b, err)
	await(b, "the stream to have a leader and current replicas", func() bool {
		ctx, cancel := context.WithTimeout(b.Context(), time.Second) // a cluster without a leader does not respond
		defer cancel()
		stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "LOAD", Subjects: []string{streamSubject}, Replicas: *streamReplicas})
		if err != nil {
			return false
		}
		info, err := stream.Info(ctx)
		if err != nil || info.Cluster == nil || len(info.Cluster.Replicas) != *streamReplicas-1 {
			return false
		}
		s.address = addresses[info.Cluster.Leader]
		return s.address != "" && !slices.ContainsFunc(info.Cluster.Replicas, func(r *jetstream.PeerInfo) bool { return !r.Current })
	})
	s.process, s.replicas = nodes[0], nodes[1:]
	return s
}

// publishToStream applies the load's connections and window to the stream, and checks every acknowledgement.
func (l load) publishToStream(b *testing.B, s runningServer, messages int) result {
	conns := make([]*nats.Conn, l.conns)
	for i := range conns {
		conn, err := nats.Connect(s.address, nats.Timeout(harness.Patience), nats.NoReconnect())
		must(b, err)
		defer conn.Close()
		conns[i] = conn
	}
	var clients errgroup.Group
	each, began := messages/l.conns+1, time.Now()
	for _, conn := range conns {
		clients.Go(func() error { return publishWindowed(conn, each, l.inFlight) })
	}
	must(b, clients.Wait())
	return result{rate: float64(each*l.conns) / time.Since(began).Seconds()}
}

// publishWindowed keeps up to window messages unacknowledged. It avoids the futures and the JSON decoding of the
// JetStream client, because the client shares the CPU with the servers.
func publishWindowed(conn *nats.Conn, count, window int) error {
	inbox, body := conn.NewInbox(), bytes.Repeat([]byte("x"), bodyBytes)
	acks, err := conn.SubscribeSync(inbox)
	if err != nil {
		return err
	}
	for sent, acknowledged := 0, 0; acknowledged < count; acknowledged++ {
		for ; sent < min(count, acknowledged+window); sent++ {
			if err := conn.PublishRequest(streamSubject, inbox, body); err != nil {
				return err
			}
		}
		ack, err := acks.NextMsg(harness.Patience)
		if err != nil {
			return err
		}
		if !bytes.Contains(ack.Data, []byte(`"seq"`)) || bytes.Contains(ack.Data, []byte(`"error"`)) {
			return fmt.Errorf("JetStream rejected a message: %s", ack.Data)
		}
	}
	return nil
}

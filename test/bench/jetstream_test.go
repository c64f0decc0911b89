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

const streamName, streamSubject = "LOAD", "load"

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
	js := connectJetStream(b, addresses["n0"])
	await(b, "the stream to have a leader and current replicas", func() bool {
		ctx, cancel := context.WithTimeout(b.Context(), time.Second) // a cluster without a leader does not respond
		defer cancel()
		stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: streamName, Subjects: []string{streamSubject}, Replicas: *streamReplicas})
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

// singleStream returns one server with a file stream. Under syncFlush it flushes each message separately, so it
// gets few of them.
func (p programs) singleStream(flush flushMode) speedServer {
	share, sync := 0.25, ""
	if flush == syncFlush {
		share, sync = 0.005, ", sync_interval: always"
	}
	return speedServer{"JetStream", overNATS, flush, share, func(b *testing.B) runningServer {
		s := runningServer{address: freeAddress(b)}
		s.process = p.start(b, s.address, fmt.Sprintf("listen: %q\njetstream {store_dir: data%s}", s.address, sync), "nats-server")
		_, err := connectJetStream(b, s.address).CreateStream(b.Context(), jetstream.StreamConfig{Name: streamName, Subjects: []string{streamSubject}})
		must(b, err)
		return s
	}}
}

// runNATSClients divides messages among the load's connections, and times their work.
func (l load) runNATSClients(b *testing.B, s *runningServer, messages int, work func(conn *nats.Conn, count int) error) result {
	conns := make([]*nats.Conn, l.conns)
	for i := range conns {
		conn, err := nats.Connect(s.address, nats.Timeout(harness.Patience), nats.NoReconnect())
		must(b, err)
		defer conn.Close()
		conns[i] = conn
	}
	var clients errgroup.Group
	began := time.Now()
	for i, conn := range conns {
		clients.Go(func() error { return work(conn, (messages+i)/l.conns) })
	}
	must(b, clients.Wait())
	return result{rate: float64(messages) / time.Since(began).Seconds()}
}

// publishToStream applies the load's connections and window to the stream, and checks every acknowledgement.
func (l load) publishToStream(b *testing.B, s *runningServer, messages int) result {
	s.stored += messages
	return l.runNATSClients(b, s, messages, func(conn *nats.Conn, count int) error { return publishWindowed(conn, count, l.inFlight) })
}

// pullFromStream reads the oldest messages through one new pull consumer. It has no acknowledgements, as the
// pulls from the other servers commit no offsets.
func (l load) pullFromStream(b *testing.B, s *runningServer, messages int) result {
	consumer, err := connectJetStream(b, s.address).CreateConsumer(b.Context(), streamName,
		jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true, InactiveThreshold: time.Hour})
	must(b, err)
	subject := "$JS.API.CONSUMER.MSG.NEXT." + streamName + "." + consumer.CachedInfo().Name
	return l.runNATSClients(b, s, messages, func(conn *nats.Conn, count int) error { return pullInBatches(conn, subject, count, l.batch) })
}

// pullInBatches keeps one pull request in flight.
func pullInBatches(conn *nats.Conn, subject string, count, batch int) error {
	inbox := conn.NewInbox()
	messages, err := conn.SubscribeSync(inbox)
	if err != nil {
		return err
	}
	for received := range count {
		if received%batch == 0 {
			if err := conn.PublishRequest(subject, inbox, fmt.Append(nil, min(batch, count-received))); err != nil {
				return err
			}
		}
		m, err := messages.NextMsg(harness.Patience)
		if err != nil {
			return err
		}
		if len(m.Data) != bodyBytes {
			return fmt.Errorf("JetStream rejected a pull: %v", m.Header)
		}
	}
	return nil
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

//go:build failover

package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/cluster"
	"github.com/sluicemq/sluice/test/harness/netns"
)

const natsClientPort, natsRoutePort, natsMonitorPort = 4222, 6222, 8222

// A natsHost is a host with a NATS server, which is named by its IP address.
type natsHost struct {
	*netns.Host
	b               *testing.B
	program, config string
	child           *harness.Child
}

func (h *natsHost) Start() {
	h.child = h.Launch(func() *harness.Child { return harness.SpawnTB(h.b, h.IP(), exec.Command(h.program, "-c", h.config)) })
}

func (h *natsHost) Kill() { h.child.Kill() }

func (h *natsHost) Stop() {
	must(h.b, syscall.Kill(h.child.PID(), syscall.SIGTERM))
	<-h.child.Ended()
}

// A streamGroup is a JetStream cluster of three with the default settings, and a file stream with three replicas.
type streamGroup struct {
	b       *testing.B
	servers []*natsHost
	client  *netns.Host
	http    *http.Client
}

func (p programs) startStreamGroup(b *testing.B) replicated {
	network := cluster.NewNetwork(b)
	g := &streamGroup{b: b, client: network.AddHost()}
	g.http = g.client.HTTPClient()
	var routes []string
	for range 3 {
		h := &natsHost{Host: network.AddHost(), b: b, program: filepath.Join(string(p), "nats-server")}
		g.servers, routes = append(g.servers, h), append(routes, fmt.Sprintf("%q", "nats://"+h.Addr(natsRoutePort)))
	}
	for _, h := range g.servers {
		h.config = harness.WriteConfigTB(b, "nats", "listen: %q\nhttp: %q\nserver_name: %q\njetstream {store_dir: %q}\ncluster {name: bench, listen: %q, routes: [%s]}",
			h.Addr(natsClientPort), h.Addr(natsMonitorPort), h.IP(), b.TempDir(), h.Addr(natsRoutePort), strings.Join(routes, ", "))
		h.Start()
	}
	return g
}

// connect returns a client of one server.
func (g *streamGroup) connect(h *natsHost) jetstream.JetStream {
	var conn *nats.Conn
	cluster.Await(g.b, "a NATS server", func() (err error) {
		conn, err = nats.Connect(h.Addr(natsClientPort), nats.SetCustomDialer(netns.NATSDialer{Host: g.client}), nats.NoReconnect())
		return err
	})
	g.b.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	must(g.b, err)
	return js
}

// prepare connects the client to a server that survives, so that it need not detect the failure.
func (g *streamGroup) prepare(withLeader bool) (failingHost, func(context.Context) error) {
	js := g.connect(g.servers[0])
	var leader string
	cluster.Await(g.b, "the stream's leader", func() (err error) {
		if leader, err = g.streamLeader(js); err != nil {
			return err
		}
		meta, err := g.metaLeader()
		if err != nil || withLeader == (leader == meta) {
			return err
		}
		_, err = js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN.PROBE", nil, time.Second)
		return fmt.Errorf("%s leads the stream and %s the metadata; stepping down: %v", leader, meta, err)
	})
	i := slices.IndexFunc(g.servers, func(h *natsHost) bool { return h.IP() == leader })
	js = g.connect(g.servers[(i+1)%len(g.servers)])
	return g.servers[i], func(ctx context.Context) error {
		_, err := js.Publish(ctx, "probe", probeBody)
		return err
	}
}

// streamLeader creates the stream if need be, and returns its leader if all replicas are current.
func (g *streamGroup) streamLeader(js jetstream.JetStream) (string, error) {
	ctx, cancel := context.WithTimeout(g.b.Context(), time.Second) // a cluster without a leader does not respond
	defer cancel()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "PROBE", Subjects: []string{"probe"}, Replicas: len(g.servers)})
	if err != nil {
		return "", err
	}
	info, err := stream.Info(ctx)
	if err != nil {
		return "", err
	}
	c := info.Cluster
	if c == nil || c.Leader == "" || len(c.Replicas) != len(g.servers)-1 ||
		slices.ContainsFunc(c.Replicas, func(r *jetstream.PeerInfo) bool { return !r.Current || r.Active > time.Second }) {
		return "", fmt.Errorf("the stream's cluster is %+v", c)
	}
	return c.Leader, nil
}

func (g *streamGroup) metaLeader() (string, error) {
	response, err := g.http.Get("http://" + g.servers[0].Addr(natsMonitorPort) + "/jsz")
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	var status struct {
		Meta struct{ Leader string } `json:"meta_cluster"`
	}
	if err := json.NewDecoder(response.Body).Decode(&status); err != nil || status.Meta.Leader == "" {
		return "", fmt.Errorf("the metadata has no leader: %v", err)
	}
	return status.Meta.Leader, nil
}

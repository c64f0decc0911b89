package cluster

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/netns"
)

// The ports of every host.
const (
	NamesrvPort     = 9876
	PeerPort        = 9879
	RocketMQPort    = 10911
	HTTPPort        = 9801
	ReplicationPort = 10912
)

// PeerSecret is the content of every node's access.peer_secret_file.
const PeerSecret = "0123456789abcdef0123456789abcdef"

// Options vary a group. The strings are further settings in YAML's flow style, such as "max_lag: 1s, min_in_sync: 2".
// Whatever they leave out has the product's default.
type Options struct {
	Role        string // under broker or sidecar
	Store       string // under store; default: segments of 1 MiB
	Replication string
	Controller  string
	Upstream    string // of a sidecar's only upstream
	Lanes       string // a sidecar's lanes, to the upstream "core"; default: all topics

	// SeparateControllers gives the controllers three hosts of their own.
	SeparateControllers bool
	// Proxy is called for each controller before anything starts, and returns the address that replicas dial instead.
	Proxy func(controller *Node) string
	// LossyDisks puts stores and controller state on disks that lose unsynced data in a power cut.
	LossyDisks bool
	Seed       uint64 // decides what they lose
}

// StartCore starts three hosts, each with a broker, a name server and a controller, and waits until they are in sync.
func StartCore(t testing.TB, network *netns.Network, o Options) *Group {
	t.Helper()
	g := layOut(t, network, o, "core", 3, "broker", "namesrv")
	for _, n := range g.Replicas {
		g.NameServers = append(g.NameServers, n.Addr(NamesrvPort))
	}
	g.start(o, func(n *Node) string {
		return fmt.Sprintf("namesrv: {listen: %q, anonymous: true}\nbroker: {listen: %q, anonymous: true, namesrv: %s, %s}",
			n.Addr(NamesrvPort), n.RocketMQ, list(g.NameServers), g.replicaSettings(n, o))
	})
	return g
}

// StartEdge starts two hosts with a sidecar and a controller, and a witness with only a controller, and waits until
// the sidecars are in sync. They forward to the brokers behind the name servers.
func StartEdge(t testing.TB, network *netns.Network, nameServers []string, o Options) *Group {
	t.Helper()
	g := layOut(t, network, o, "edge", 2, "sidecar")
	for _, n := range g.Replicas {
		n.HTTP = n.Addr(HTTPPort)
		g.NameServers = append(g.NameServers, n.RocketMQ)
	}
	g.start(o, func(n *Node) string {
		return fmt.Sprintf(`sidecar: {inputs: {rocketmq: {listen: %q, anonymous: true}, http: {listen: %q, anonymous: true}},
  upstreams: {core: {kind: rocketmq, namesrv: %s, %s}}, routes: [%s],
  %s}`, n.RocketMQ, n.HTTP, list(nameServers), o.Upstream, cmp.Or(o.Lanes, `{topics: ["*"], upstream: core}`), g.replicaSettings(n, o))
	})
	return g
}

// StartUpstream starts a name server and an unreplicated broker on a new host, and returns their addresses.
func StartUpstream(t testing.TB, network *netns.Network) (nameServer, broker string) {
	t.Helper()
	host := network.AddHost()
	nameServer, broker = host.Addr(NamesrvPort), host.Addr(RocketMQPort)
	config := harness.WriteConfigTB(t, "upstream", `
roles: [namesrv, broker]
data: %q
namesrv: {listen: %q, anonymous: true}
broker: {listen: %q, anonymous: true, namesrv: [%[2]q], flush: async, store: {segment: 16MiB}}
`, t.TempDir(), nameServer, broker)
	host.Launch(func() *harness.Child { return harness.LaunchTB(t, "upstream", config) })
	return nameServer, broker
}

// layOut creates the hosts of a group.
func layOut(t testing.TB, network *netns.Network, o Options, site string, replicas int, roles ...string) *Group {
	g := &Group{t: t, Client: network.AddHost()}
	add := func(name string, roles ...string) *Node {
		n := &Node{t: t, Host: network.AddHost(), Name: name, roles: slices.Clone(roles)}
		g.Nodes = append(g.Nodes, n)
		return n
	}
	for id := 1; id <= replicas; id++ {
		n := add(fmt.Sprintf("%s-%d", site, id), roles...)
		n.ID, n.RocketMQ, n.Replication = int64(id), n.Addr(RocketMQPort), n.Addr(ReplicationPort)
		g.Replicas = append(g.Replicas, n)
		if !o.SeparateControllers {
			n.roles = append(n.roles, "controller")
			g.Controllers = append(g.Controllers, n)
		}
	}
	for len(g.Controllers) < 3 {
		g.Controllers = append(g.Controllers, add(fmt.Sprintf("%s-controller-%d", site, len(g.Controllers)+1), "controller"))
	}
	for _, c := range g.Controllers {
		address := c.Addr(PeerPort)
		if o.Proxy != nil {
			address = o.Proxy(c)
		}
		g.dialed = append(g.dialed, address)
	}
	return g
}

func (g *Group) replicaSettings(n *Node, o Options) string {
	return fmt.Sprintf("store: {%s},\n  replication: {role: auto, id: %d, listen: %q, controllers: %s, %s},\n  %s",
		cmp.Or(o.Store, "segment: 1MiB"), n.ID, n.Replication, list(g.dialed), o.Replication, cmp.Or(o.Role, "max_message: 256KiB"))
}

func (g *Group) controllerSettings(n *Node, o Options) string {
	var peers []string
	for _, c := range g.Controllers {
		peers = append(peers, c.Name+"="+c.Addr(PeerPort))
	}
	return fmt.Sprintf("controller: {id: %s, peer_listen: %q, peers: %s, %s}", n.Name, n.Addr(PeerPort), list(peers), o.Controller)
}

// start configures and starts all nodes. settings returns the sections of a replica's roles.
func (g *Group) start(o Options, settings func(*Node) string) {
	g.t.Helper()
	secret := filepath.Join(g.t.TempDir(), "peer.key")
	must(g.t, os.WriteFile(secret, []byte(PeerSecret+"\n"), 0o600))
	for i, n := range g.Nodes {
		n.makeData(o.LossyDisks, rand.New(rand.NewPCG(o.Seed, uint64(i))))
		var sections []string
		if n.ID != 0 {
			sections = append(sections, settings(n))
		}
		if slices.Contains(g.Controllers, n) {
			sections = append(sections, g.controllerSettings(n, o))
		}
		n.Config = harness.WriteConfigTB(g.t, n.Name, "roles: %s\ndata: %q\naccess: {peer_secret_file: %q, unsigned_remote_operators: true}\n%s\n",
			list(n.roles), n.Data, secret, strings.Join(sections, "\n"))
	}
	Start(g.Nodes...)
	g.Await("initialised controllers", g.initialise)
	g.AwaitInSync()
}

// initialise forms the Raft cluster. On a busy machine that can time out half-way, and is then to be repeated.
func (g *Group) initialise() error {
	for _, n := range g.Controllers {
		if s, err := n.ControllerStatus(); err != nil || s.State == controller.Uninitialized {
			_, err = call[controller.Status](n, http.MethodPost, controller.InitRoute)
			return err
		}
	}
	return nil
}

// makeData creates the data directory. A lossy disk cannot hold the control socket, so it gets the roles' subdirectories.
func (n *Node) makeData(lossy bool, rng *rand.Rand) {
	n.t.Helper()
	var err error
	n.Data, err = os.MkdirTemp("", "sluice-node-") // t.TempDir can be too long for a socket's path
	must(n.t, err)
	n.t.Cleanup(func() { _ = os.RemoveAll(n.Data) })
	if !lossy {
		return
	}
	n.Disk = harness.NewLossyDisk(n.t, rng, n.roles...)
	for _, role := range n.roles {
		must(n.t, os.Symlink(filepath.Join(n.Disk.Mountpoint, role), filepath.Join(n.Data, role)))
	}
}

func list(items []string) string { return `["` + strings.Join(items, `", "`) + `"]` }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

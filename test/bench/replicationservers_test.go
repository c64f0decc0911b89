//go:build interop

package bench

import (
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
)

// replicationServers returns the contenders of BenchmarkReplication. The slower ones get a smaller share of each load.
func replicationServers(b *testing.B, p programs, loads []load) []speedServer {
	secret := filepath.Join(b.TempDir(), "peer.key")
	must(b, os.WriteFile(secret, []byte(rand.Text()+rand.Text()+"\n"), 0o600))
	var servers []speedServer
	for _, each := range p.builds(b) {
		servers = append(servers,
			each.broker(each.name+"-sync", syncFlush),
			speedServer{each.name + "-pair", overRemoting, syncFlush, 1, pairStarter(each.programs, "")},
			speedServer{each.name + "-trio", overRemoting, syncFlush, 1, each.startTrio})
	}
	servers = append(servers,
		speedServer{"sluice-pair-tls", overRemoting, syncFlush, 1, pairStarter(p, secret)},
		speedServer{jetStreamName(), overNATS, syncFlush, 0.25, p.startJetStream})
	if !*speedApache {
		return servers
	}
	if script := apacheScript(b); script != "" {
		pair := startApachePair(b, p, script)
		servers = append(servers, speedServer{"apache-pair", overRemoting, syncFlush, 0.15, resumer(pair)})
		warmUpAndSuspend(b, map[flushMode]*runningServer{syncFlush: &pair}, overRemoting, loads)
	}
	return servers
}

// A runningReplica is one node of a group of Sluice brokers.
type runningReplica struct {
	runningServer
	data, peerAddress string
}

// startReplica starts a broker with flush: sync and the given replication keys. secret is the path of a file, or empty.
func startReplica(b *testing.B, p programs, secret, keys string) runningReplica {
	r := runningReplica{runningServer: runningServer{address: freeAddress(b)}, data: b.TempDir(), peerAddress: freeAddress(b)}
	r.process = p.start(b, r.address, fmt.Sprintf(`
roles: [broker]
data: %q
access: {peer_secret_file: %q}
broker: {listen: %q, namesrv: [], vip_channel: false, flush: sync, replication: {listen: %q, max_lag: 1m, %s}}
`, r.data, secret, r.address, r.peerAddress, keys), "sluice", "run")
	return r
}

// status returns the zero Status until the control socket is open.
func (r runningReplica) status(b *testing.B) (s replica.Status) {
	_ = control.Client{Sockets: nodetest.ControlSockets(r.data)}.Call(b.Context(), http.MethodGet, replica.StatusRoute, nil, &s)
	return s
}

func (r runningReplica) awaitServing(b *testing.B, inSync int) {
	await(b, fmt.Sprintf("the master to serve with %d replicas in sync", inSync), func() bool {
		s := r.status(b)
		return s.Ready() && s.InSyncReplicas == inSync && s.LagBytes == 0
	})
}

// pairStarter returns a function that starts a master and a slave on empty directories. With min_in_sync: 2,
// the run fails if the master would acknowledge a message alone.
func pairStarter(p programs, secret string) func(*testing.B) runningServer {
	return func(b *testing.B) runningServer {
		master := startReplica(b, p, secret, "role: master, id: 1, min_in_sync: 2")
		slave := startReplica(b, p, secret, fmt.Sprintf("role: slave, id: 2, master: %q", master.peerAddress))
		master.awaitServing(b, 2)
		master.replicas = []process{slave.process}
		return master.runningServer
	}
}

// startTrio starts three brokers with min_in_sync: 2 and their controller, and returns the elected master.
func (p programs) startTrio(b *testing.B) runningServer {
	controller := freeAddress(b)
	p.startSluice(b, controller, fmt.Sprintf("roles: [controller]\ncontroller: {listen: %q, peer_listen: %q, timeout: 1m}", freeAddress(b), controller))
	var all []runningReplica
	for id := range 3 {
		all = append(all, startReplica(b, p, "", fmt.Sprintf("role: auto, id: %d, min_in_sync: 2, controllers: [%q]", id+1, controller)))
	}
	var elected int
	await(b, "an election", func() bool {
		elected = slices.IndexFunc(all, func(r runningReplica) bool { return r.status(b).Role == replica.Master })
		return elected >= 0
	})
	master := all[elected]
	master.awaitServing(b, len(all))
	for _, slave := range slices.Delete(all, elected, elected+1) {
		master.replicas = append(master.replicas, slave.process)
	}
	return master.runningServer
}

// startApachePair starts a SYNC_MASTER and its slave, which finds the master through a Sluice name server.
func startApachePair(b *testing.B, p programs, script string) runningServer {
	interfaces, err := net.Interfaces()
	must(b, err)
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			b.Fatalf("Apache's HA port would listen on %s; use make bench-replication, or -apache=false", i.Name)
		}
	}
	namesrv := freeAddress(b)
	p.startSluice(b, namesrv, fmt.Sprintf("roles: [namesrv]\nnamesrv: {listen: %q, broker_timeout: 1h}", namesrv))
	// The default inSyncReplicas of 1 waits for no slave. The long housekeeping interval keeps the
	// connection while the pair is suspended.
	start := func(role ...string) runningServer {
		return startApache(b, script, namesrv, append(role, "flushDiskType="+*apacheFlush, "totalReplicas=2", "inSyncReplicas=2",
			"slaveTimeout=60000", "haHousekeepingInterval=3600000")...)
	}
	master := start("brokerRole=SYNC_MASTER")
	await(b, "Apache's master to register", func() bool {
		resp, err := harness.Ask(b.Context(), namesrv, protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: message.TopicAutoCreate})
		return err == nil && resp.Err() == nil
	})
	master.replicas = []process{start("brokerRole=SLAVE", "brokerId=1").process}
	return master
}

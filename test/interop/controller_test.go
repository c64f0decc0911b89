//go:build interop

package interop

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/test/harness"
)

// A coreNode is a name server, a controller and a broker with the role auto. Its replica id is id, and its voter id c<id>.
type coreNode struct {
	node
	id                   int
	namesrv, admin, peer string
}

// A core is three such nodes.
type core []*coreNode

func startCore(t testing.TB) (c core) {
	t.Helper()
	dir := t.TempDir()
	var peers []string
	for id := 1; id <= 3; id++ {
		name, port, more := fmt.Sprint("core", id), harness.FreePortTB(t), harness.FreePortTB(t)
		c = append(c, &coreNode{
			node: node{name: name, data: filepath.Join(dir, name), address: loopback(port), haAddress: loopback(port + 1)},
			id:   id, namesrv: loopback(more - 1), admin: loopback(more), peer: loopback(more + 1),
		})
		peers = append(peers, fmt.Sprintf("c%d=%s", id, loopback(more+1)))
	}
	for _, n := range c {
		n.argv = []string{program(t, sluice), "run", "-c", writeConfig(t, dir, n.name+".yaml", fmt.Sprintf(`
roles: [namesrv, broker, controller]
data: %s
namesrv: {listen: %s}
controller: {id: c%d, listen: %s, peer_listen: %s, peers: [%s]}
broker: {listen: %s, namesrv: [%s], flush: sync, store: {segment: 16MiB}, replication: {role: auto, id: %d, listen: %s, min_in_sync: 2}}
`, n.data, n.namesrv, n.id, n.admin, n.peer, strings.Join(peers, ", "), n.address, c.nameServers(", "), n.id, n.haAddress))}
		n.start(t)
	}
	waitFor(t, "the controllers are initialized", func(ctx context.Context) error { return c[0].call(ctx, http.MethodPost, controller.InitRoute, nil) })
	return c
}

func (c core) nameServers(separator string) string {
	return strings.Join([]string{c[0].namesrv, c[1].namesrv, c[2].namesrv}, separator)
}

func (n *coreNode) call(ctx context.Context, method, route string, out any) error {
	return control.Client{Sockets: nodetest.ControlSockets(n.data)}.Call(ctx, method, route, nil, out)
}

// settle waits until all replicas are in sync and all voters reachable. It returns the master and the Raft leader.
func (c core) settle(t testing.TB) (master, leader *coreNode, term int64) {
	t.Helper()
	waitFor(t, "the group is complete", func(ctx context.Context) error {
		master, leader = nil, nil
		for _, n := range c {
			var r replica.Status
			var s controller.Status
			if err := n.call(ctx, http.MethodGet, replica.StatusRoute, &r); err != nil {
				return err
			}
			if err := n.call(ctx, http.MethodGet, controller.StatusRoute, &s); err != nil {
				return err
			}
			if s.LeaderAdmin == "" || slices.ContainsFunc(s.Voters, func(v controller.Voter) bool { return !v.Reachable }) || !r.Ready() && !r.Promotable {
				return fmt.Errorf("%+v, %+v", r, s)
			}
			if r.Ready() && r.InSyncReplicas == len(c) {
				master, term = n, r.Term
			}
			if s.State == controller.Leader {
				leader = n
			}
		}
		if master == nil || leader == nil {
			return fmt.Errorf("master %v, Raft leader %v", master, leader)
		}
		return nil
	})
	return master, leader, term
}

// after returns another node than n.
func (c core) after(n *coreNode) *coreNode { return c[n.id%len(c)] }

// adminShell starts mqadmin once. The function runs a command, and returns its output with single spaces.
func adminShell(t *testing.T) func(format string, args ...any) string {
	tool := start(t, "mqadmin", t.TempDir(), []string{"CLIENT_HOME=" + t.TempDir()}, program(t, java), "admins")
	return func(format string, args ...any) string {
		t.Helper()
		command, from := fmt.Sprintf(format, args...), len(tool.lines())
		if _, err := io.WriteString(tool.stdin, command+"\n#\n"); err != nil {
			t.Fatal(err)
		}
		var out []string
		err := tool.await(bootTime, "the end of "+command, func([]string) bool {
			out = slices.Clone(tool.out[from:]) // await holds the mutex
			return slices.Contains(out, "$ #")
		})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(strings.Fields(strings.Join(out, " ")), " ")
	}
}

// TestMqadminAtTheControllers points mqadmin at a Raft follower. The tool waits only 3 s for a response, and an extra
// election changes the expected output, so each step is repeated until it fits the cluster's state.
func TestMqadminAtTheControllers(t *testing.T) {
	t.Parallel()
	mqadmin := adminShell(t)
	c := startCore(t)
	step := func(what string, run func(master, leader *coreNode, term int64) (out string, want []string)) {
		t.Helper()
		waitFor(t, what, func(context.Context) error {
			out, want := run(c.settle(t))
			if i := slices.IndexFunc(want, func(text string) bool { return !strings.Contains(out, text) }); i >= 0 {
				return fmt.Errorf("%q is missing in: %s", want[i], out)
			}
			t.Log(out)
			return nil
		})
	}
	step("getControllerMetaData names the leader", func(_, leader *coreNode, _ int64) (string, []string) {
		return mqadmin("getControllerMetaData -a %s", c.after(leader).admin), []string{
			fmt.Sprintf("#ControllerLeaderId c%d #ControllerLeaderAddress %s", leader.id, leader.admin), "#Peer: c1:" + c[0].admin, "#Peer: c3:" + c[2].admin,
		}
	})
	master, _, _ := c.settle(t)
	sendTo(t, master.address, "T", 0, 1)
	step("electMaster moves the master", func(master, leader *coreNode, term int64) (string, []string) {
		next := c.after(master)
		return mqadmin("electMaster -a %s -c DefaultCluster -bn broker-a -b %d", c.after(leader).admin, next.id), []string{
			fmt.Sprintf("#BrokerMasterAddr %s #MasterEpoch %d ", next.address, term+1), fmt.Sprintf("#Broker %d %s", master.id, master.address),
		}
	})
	for _, selection := range []string{"-b broker-a", "-c DefaultCluster"} {
		step("getSyncStateSet shows the set", func(master, leader *coreNode, term int64) (string, []string) {
			slave := c.after(master)
			return mqadmin("getSyncStateSet -a %s -n %s %s", c.after(leader).admin, c[0].namesrv, selection), []string{
				fmt.Sprintf("#brokerName broker-a #MasterBrokerId %d #MasterAddr %s #MasterEpoch %d ", master.id, master.address, term), "#SyncStateSetNums 3",
				fmt.Sprintf(" InSyncReplica: ReplicaIdentity{brokerName='broker-a', brokerId=%d, brokerAddress='%s', alive=true}", slave.id, slave.address),
			}
		})
		step("getBrokerEpoch shows each replica's epochs", func(master, _ *coreNode, _ int64) (string, []string) {
			s, slave := master.await(t, "responds", func(*replica.Status) bool { return true }), c.after(master)
			first := " #Epoch: EpochEntry{epoch=1, startOffset=0, endOffset="
			return mqadmin("getBrokerEpoch -n %s %s", c[0].namesrv, selection), []string{
				fmt.Sprintf("#brokerAddr %s #brokerId 0%s", master.address, first), fmt.Sprintf("#brokerAddr %s #brokerId %d%s", slave.address, slave.id, first),
				fmt.Sprintf("EpochEntry{epoch=%d, startOffset=%d, endOffset=%[2]d}", s.Epoch, s.End),
			}
		})
	}
	step("getControllerConfig shows the timeout", func(_, _ *coreNode, _ int64) (string, []string) {
		return mqadmin("getControllerConfig -a %s", c[1].admin), []string{"controllerDLegerSelfId = c2", "controllerHeartBeatTimeoutMills = 3000"}
	})
	step("electMaster rejects a replica outside the set", func(_, leader *coreNode, _ int64) (string, []string) {
		return mqadmin("electMaster -a %s -c DefaultCluster -bn broker-a -b 9", leader.admin), []string{"CODE: 2012", "replica 9 is not connected"}
	})
}

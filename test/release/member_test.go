//go:build release

package release

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/test/harness"
)

// A member is a process with a replica, a controller or both.
type member struct {
	process
	name  string
	store string // the replicated role, or empty

	rocketmq, http string // a replica's addresses; a broker has no http
	peer, admin    string // a controller's addresses
}

// replicaSettings has a long max_lag, so that a slow machine neither changes the in-sync set nor causes an election.
const replicaSettings = `
  store: {segment: 1MiB}
  max_message: 256KiB
  replication: {id: %d, listen: %q, max_lag: 1m, %s}
`

// newBrokerPair prepares a master and a slave that acknowledge only what both have.
func newBrokerPair(t *testing.T) []*member {
	return newPair(t, "broker", func(m *member) string { return fmt.Sprintf("\n  listen: %q\n  namesrv: []", m.rocketmq) })
}

// newSidecarPair is newBrokerPair for sidecars, which forward every topic to a core.
func newSidecarPair(t *testing.T, namesrv string) []*member {
	return newPair(t, "sidecar", func(m *member) string {
		m.http = harness.FreeAddr(t)
		return fmt.Sprintf(`
  inputs: {rocketmq: {listen: %q}, http: {listen: %q}}
  upstreams: {core: {kind: rocketmq, namesrv: [%q], timeout: 1m, backoff: {min: 50ms, max: 1s}}}
  routes: [{topics: ["*"], upstream: core}]`, m.rocketmq, m.http, namesrv)
	})
}

func newPair(t *testing.T, store string, settings func(*member) string) (pair []*member) {
	listen := []string{harness.FreeAddr(t), harness.FreeAddr(t)}
	for i, role := range []replica.Role{replica.Master, replica.Slave} {
		m := &member{name: fmt.Sprint(store, " ", i+1), store: store, rocketmq: harness.FreeAddr(t)}
		m.process = newProcess(t, "\nroles: [%s]\n%s:%s"+replicaSettings, store, store, settings(m),
			i+1, listen[i], fmt.Sprintf("role: %s, master: %q, min_in_sync: 2", role, listen[1-i]))
		pair = append(pair, m)
	}
	return pair
}

// newControllers prepares the voters of one Raft cluster. settings are further keys under controller.
func newControllers(t *testing.T, n int, settings string) (voters []*member) {
	var peers []string
	for i := range n {
		m := &member{name: fmt.Sprint("voter-", i+1), peer: harness.FreeAddr(t), admin: harness.FreeAddr(t)}
		voters, peers = append(voters, m), append(peers, m.name+"="+m.peer)
	}
	for _, m := range voters {
		m.process = newProcess(t, "\nroles: [controller]\ncontroller: {id: %s, listen: %q, peer_listen: %q, peers: %s, %s}\n",
			m.name, m.admin, m.peer, yamlList(peers), settings)
	}
	return voters
}

// newElectedBrokers prepares brokers in processes of their own, whose master the voters elect.
func newElectedBrokers(t *testing.T, n int, voters []*member) (brokers []*member) {
	for id := 1; id <= n; id++ {
		m := &member{name: fmt.Sprint("broker ", id), process: newProcess(t, "\nroles: []\n")}
		m.addElectedBroker(id, 1, voters)
		brokers = append(brokers, m)
	}
	return brokers
}

func (m *member) addElectedBroker(id, minInSync int, voters []*member) {
	m.store, m.rocketmq = "broker", harness.FreeAddr(m.t)
	m.editConfig("roles: [", fmt.Sprintf("broker:\n  listen: %q\n  namesrv: []"+replicaSettings+"roles: [broker, ", m.rocketmq,
		id, harness.FreeAddr(m.t), fmt.Sprintf("role: auto, min_in_sync: %d, controllers: %s", minInSync, yamlList(peerAddresses(voters)))))
}

func peerAddresses(voters []*member) (addresses []string) {
	for _, m := range voters {
		addresses = append(addresses, m.peer)
	}
	return addresses
}

func yamlList(items []string) string { return `["` + strings.Join(items, `", "`) + `"]` }

// start runs a version and waits until its control socket responds.
func (m *member) start(v *version) {
	m.t.Helper()
	m.spawn(v, m.name, nil)
	m.awaitReady(func(context.Context) (err error) {
		if m.store != "" {
			_, err = m.replicaStatus()
		} else {
			_, err = m.controllerStatus()
		}
		return err
	})
}

func startAll(v *version, members []*member) {
	for _, m := range members {
		m.start(v)
	}
}

func (m *member) controlSocket() string {
	name := map[string]string{"sidecar": "control.sock", "broker": "control-broker.sock", "": "control-controller.sock"}[m.store]
	return filepath.Join(m.data, name)
}

func (m *member) call(method, route string, response any) error {
	ctx, cancel := context.WithTimeout(m.t.Context(), harness.Patience)
	defer cancel()
	client := control.Client{Sockets: []string{m.controlSocket()}}
	return client.Call(ctx, method, route, nil, response)
}

func (m *member) replicaStatus() (s replica.Status, err error) {
	err = m.call(http.MethodGet, "/v1/replica", &s)
	return s, err
}

func (m *member) controllerStatus() (s controller.Status, err error) {
	err = m.call(http.MethodGet, "/v1/controller", &s)
	return s, err
}

// initControllers forms the Raft cluster. On a busy machine that can time out half-way; the
// operator then repeats it.
func initControllers(t *testing.T, voters []*member) {
	t.Helper()
	eventually(t, func() error {
		for _, m := range voters {
			if s, err := m.controllerStatus(); err != nil || s.State == controller.Uninitialized {
				return m.call(http.MethodPost, "/v1/controller/init", &s)
			}
		}
		return nil
	})
}

// awaitInSync waits until one replica serves and all others follow it in sync.
func awaitInSync(t *testing.T, replicas []*member) (master *member, slaves []*member) {
	t.Helper()
	eventually(t, func() (err error) {
		all := make([]replica.Status, len(replicas))
		for i, m := range replicas {
			if all[i], err = m.replicaStatus(); err != nil {
				return fmt.Errorf("%s: %w", m.name, err)
			}
		}
		leading := slices.IndexFunc(all, func(s replica.Status) bool { return s.Ready() && s.InSyncReplicas == len(replicas) })
		for i, s := range all {
			if leading < 0 || i != leading && (s.State != replica.Following || !s.InSync || !s.Promotable || s.Term != all[leading].Term) {
				return fmt.Errorf("the replicas are not in sync: %+v", all)
			}
		}
		master, slaves = replicas[leading], slices.Delete(slices.Clone(replicas), leading, leading+1)
		return nil
	})
	return master, slaves
}

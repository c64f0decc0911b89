package harness

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/protocol"
)

// StartNamesrv starts a process that is only a name server, and returns its address.
func StartNamesrv(t *testing.T) string {
	t.Helper()
	addr := FreeAddr(t)
	config := WriteConfig(t, "namesrv", "{roles: [namesrv], data: %q, namesrv: {listen: %q}}", t.TempDir(), addr)
	Launch(t, "namesrv", config).Ready(func(ctx context.Context) error {
		_, err := Ask(ctx, addr, protocol.GetBrokerClusterInfo, nil)
		return err
	})
	return addr
}

// A Replica is one process of a master/slave pair of brokers or sidecars.
type Replica struct {
	Name           string
	RocketMQ, HTTP string // client addresses; HTTP is empty for a broker
	Config         string // file
	Child          *Child // the last process

	t            *testing.T
	role         string // broker or sidecar
	settings     string // of that role, without replication
	id           int
	data         string // has the control socket, and is apart from the store
	listen, peer string // replication addresses
}

// NewBrokerPair prepares a master and a slave with min_in_sync 2 and their stores in dirs.
func NewBrokerPair(t *testing.T, dirs [2]string, namesrv string) [2]*Replica {
	t.Helper()
	return newPair(t, "broker", func(i int, r *Replica) string {
		return fmt.Sprintf("id: %d, listen: %q, namesrv: [%q], store: {dir: %q, segment: 1MiB}", r.id, r.RocketMQ, namesrv, dirs[i])
	})
}

// NewSidecarPair is NewBrokerPair for sidecars, which forward every topic to the broker behind a name server.
func NewSidecarPair(t *testing.T, dirs [2]string, namesrv string) [2]*Replica {
	t.Helper()
	return newPair(t, "sidecar", func(i int, r *Replica) string {
		r.HTTP = FreeAddr(t)
		return fmt.Sprintf(`store: {dir: %q, segment: 1MiB, max_bytes: 16GiB},
  inputs: {rocketmq: {listen: %q}, http: {listen: %q}},
  upstreams: {up: {kind: rocketmq, namesrv: [%q], timeout: 30s, batch: {messages: 100}, backoff: {min: 20ms, max: 200ms}}},
  routes: [{topics: ["*"], upstream: up}]`, dirs[i], r.RocketMQ, r.HTTP, namesrv)
	})
}

func newPair(t *testing.T, role string, settings func(i int, r *Replica) string) (pair [2]*Replica) {
	t.Helper()
	listen := [2]string{FreeAddr(t), FreeAddr(t)}
	for i, configured := range []replica.Role{replica.Master, replica.Slave} {
		r := &Replica{
			Name: fmt.Sprintf("%s %d", role, i+1), RocketMQ: FreeAddr(t), Config: filepath.Join(t.TempDir(), role+".yaml"),
			t: t, role: role, id: i + 1, data: t.TempDir(), listen: listen[i], peer: listen[1-i],
		}
		r.settings = settings(i, r)
		r.Configure(configured, 2)
		pair[i] = r
	}
	return pair
}

// Configure writes the configuration file, for the next start or reload.
// max_lag is long, so that a slow machine does not remove a slave from the in-sync set.
func (r *Replica) Configure(role replica.Role, minInSync int) {
	r.t.Helper()
	text := fmt.Sprintf(`roles: [%[1]s]
data: %[2]q
%[1]s: {flush: sync, max_message: 256KiB, %[3]s,
  replication: {role: %[4]s, id: %[5]d, listen: %[6]q, master: %[7]q, min_in_sync: %[8]d, max_lag: 30s}}
`, r.role, r.data, r.settings, role, r.id, r.listen, r.peer, minInSync)
	if err := os.WriteFile(r.Config, []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

// Reload changes the configuration of the running process.
func (r *Replica) Reload(role replica.Role, minInSync int) {
	r.t.Helper()
	r.Configure(role, minInSync)
	r.Command("reload", "--window", "0s")
}

// Start launches the process and waits until it reports its replication status.
func (r *Replica) Start() {
	r.t.Helper()
	r.Child = Launch(r.t, r.Name, r.Config)
	r.Await("a status", func(replica.Status) bool { return true })
}

// Await polls the replication status until it meets a condition, which what describes.
func (r *Replica) Await(what string, met func(replica.Status) bool) {
	r.t.Helper()
	// node.ControlSockets would be an import cycle for the broker's tests.
	client := control.Client{Sockets: []string{filepath.Join(r.data, "control.sock"), filepath.Join(r.data, "control-broker.sock")}}
	var status replica.Status
	r.Child.Ready(func(ctx context.Context) error {
		var next replica.Status
		err := client.Call(ctx, http.MethodGet, replica.StatusRoute, nil, &next)
		if err != nil {
			return fmt.Errorf("want %s, last had %+v: %w", what, status, err)
		}
		if status = next; !met(status) {
			return fmt.Errorf("want %s, have %+v", what, status)
		}
		return nil
	})
}

// Command runs a sluice command against the process, and fails the test unless it exits with 0.
func (r *Replica) Command(args ...string) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*Patience)
	defer cancel()
	if out, err := exec.CommandContext(ctx, binary, append(args, "-c", r.Config)...).CombinedOutput(); err != nil {
		r.t.Fatalf("%s: sluice %v: %v\n%s", r.Name, args, err, out)
	}
}

// Edge returns the current process of a sidecar as an Edge.
func (r *Replica) Edge() *Edge {
	return &Edge{RocketMQ: r.RocketMQ, HTTP: r.HTTP, Config: r.Config, Child: r.Child, t: r.t}
}

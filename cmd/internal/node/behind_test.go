package node_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// A worker gives up after a rejected login, so a wiped host must not reject a user that it has yet to copy.
func TestReplicaThatIsBehindRejectsNoUserPermanently(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	secured := []string{"access.authentication=true", "access.authorization=true", "access.admin={user: root, password: root-secret}"}
	nodetest.Start(t, network, t.TempDir(), append([]string{"roles=namesrv"}, secured...)...)
	p := newPair(t, network, "broker", append(secured, "http.listen=127.0.0.1:0")...)
	p.slave.master = "127.0.0.1:7001"
	p.slave.start()
	web := &http.Client{Transport: &http.Transport{DialContext: network.DialContext, DisableKeepAlives: true}}
	expect := func(user, password string, status int, code protocol.ResponseCode) error {
		url := "http://" + user + ":" + password + "@" + p.slave.Addr(node.BrokerHTTP) + "/v1/topics/jobs/groups/g/receive?wait=0s"
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, nil)
		must(t, err)
		resp, err := web.Do(req)
		must(t, err)
		must(t, resp.Body.Close())
		broker := p.slave.Addr(node.Broker)
		_, err = admin.RuntimeInfo(t.Context(), signedClient(t, network, broker, user, password), broker)
		if resp.StatusCode != status || !errcode.Is(err, code) {
			return fmt.Errorf("%s gets %s and %w, want %d and %v", user, resp.Status, err, status, code)
		}
		return nil
	}
	must(t, expect("worker", "secret", http.StatusServiceUnavailable, protocol.ServiceNotAvailable))
	must(t, expect("root", "wrong", http.StatusForbidden, protocol.NoPermission))

	p.master.start()
	p.settle()
	eventually(t, func() error { return expect("worker", "secret", http.StatusForbidden, protocol.NoPermission) })
}

// slowUsers is a disk from which the table of users takes long to read.
type slowUsers struct{ segment.FS }

func (s slowUsers) ReadFile(name string) ([]byte, error) {
	if filepath.Base(name) == access.FileName {
		time.Sleep(100 * time.Millisecond)
	}
	return s.FS.ReadFile(name)
}

func TestChangeOfAUserIsInForceAtASlaveWhenTheMasterResponds(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	nodetest.Start(t, network, t.TempDir(), "roles=namesrv", authorization[0])
	p := newPair(t, network, "broker", authorization[0])
	p.slave.options.FS = slowUsers{segment.OS()}
	p.start()
	master, slave := p.master.Addr(node.Broker), p.slave.Addr(node.Broker)
	root := signedClient(t, network, master, "root", "secret")
	watcher := signedClient(t, network, slave, "watcher", "secret")

	addUser(t, root, master, "watcher", "Cluster:DefaultCluster", "Get")
	_, err := admin.RuntimeInfo(t.Context(), watcher, slave)
	must(t, err)

	_, err = root.CallOK(t.Context(), master, protocol.NewRequest(protocol.AuthDeleteUser, &protocol.UserRequest{Username: "watcher"}, nil))
	must(t, err)
	_, err = admin.RuntimeInfo(t.Context(), watcher, slave)
	if !errcode.Is(err, protocol.NoPermission) {
		t.Errorf("a deleted user gets %v, want a rejection", err)
	}
}

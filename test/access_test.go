package test

import (
	"context"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/cluster/controller/admin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/namesrv"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
)

// TestEveryServedCodeHasRights: what nobody described would be served to super users alone.
func TestEveryServedCodeHasRights(t *testing.T) {
	for _, codes := range [][]protocol.RequestCode{namesrv.Codes(), broker.Codes(), sidecar.Codes(), admin.Codes(), protocol.RequestCodes()} {
		for _, code := range codes {
			if _, ok := rights.Of(code); !ok {
				t.Errorf("%d %s has no line in protocol/rights", code, code)
			}
		}
	}
}

// TestEveryCodeAsksWhoItIs (fault F62): with users, no server answers any request without the
// signature of one who may, and who may only look changes nothing.
func TestEveryCodeAsksWhoItIs(t *testing.T) { fixture.Bubble(t, testEveryCodeAsksWhoItIs) }

func testEveryCodeAsksWhoItIs(t *testing.T) {
	network := memnet.New()
	users, err := access.Open(t.TempDir(), access.Options{Settings: access.Settings{
		Authentication: true, Authorization: true, Supers: []access.Login{{Name: "root", Password: "r"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	servers := startRoles(t, network, users)
	root, stranger, onlooker := callAs(t, network, "root", "r"), callAs(t, network, "", ""), callAs(t, network, "onlooker", "o")
	user := protocol.UserInfo{Password: "o", UserType: "Normal"}
	rules := protocol.ACLInfo{Policies: []protocol.PolicyInfo{{Entries: []protocol.PolicyEntryInfo{
		{Resource: "*", Actions: []string{"Get", "List", "Sub"}, Decision: "Allow"},
	}}}}
	if answer := root(servers["broker"], protocol.AuthCreateUser, &protocol.UserRequest{Username: "onlooker"}, user); answer.Err() != nil {
		t.Fatal(answer.Err())
	}
	if answer := root(servers["broker"], protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:onlooker"}, rules); answer.Err() != nil {
		t.Fatal(answer.Err())
	}
	for role, codes := range map[string][]protocol.RequestCode{
		"name server": namesrv.Codes(), "broker": broker.Codes(), "sidecar": sidecar.Codes(), "controller": admin.Codes(),
	} {
		for _, code := range codes {
			if answer := stranger(servers[role], code, nil, nil); answer.ResponseCode() != protocol.NoPermission {
				t.Errorf("%s answers a stranger's %s: %s", role, code, answer.ResponseCode())
			}
			if needs, _ := rights.Of(code); !changes(needs) {
				continue
			}
			if answer := onlooker(servers[role], code, nil, nil); answer.ResponseCode() != protocol.NoPermission {
				t.Errorf("%s lets an onlooker do %s: %s", role, code, answer.ResponseCode())
			}
		}
	}
}

// changes reports whether a request can do more than show.
func changes(r *rights.Rights) bool {
	for _, n := range r.Needs {
		if n.Actions&(rights.Get|rights.List|rights.Sub) == 0 && !n.Optional {
			return true
		}
	}
	return false
}

// startRoles runs one server of each kind and returns their addresses.
func startRoles(t *testing.T, network sockets.Network, users *access.Control) map[string]string {
	t.Helper()
	store := func() (string, *spool.Spool) {
		dir := t.TempDir()
		sp, err := spool.Open(spool.Options{Dir: dir, SegmentBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		background(t, sp.Run)
		return dir, sp
	}
	names, err := namesrv.New(namesrv.Options{Server: remoting.ServerOptions{Network: network}, Listen: "127.0.0.1:0", Access: users})
	if err != nil {
		t.Fatal(err)
	}
	background(t, names.Run)
	dir, sp := store()
	core, err := broker.New(broker.Options{Network: network, Listen: "127.0.0.1:0", Dir: dir, Access: users}, sp)
	if err != nil {
		t.Fatal(err)
	}
	background(t, core.Run)
	dir, sp = store()
	edge, err := sidecar.New(sidecar.Options{Sockets: sockets.SetOn(network), Dir: dir, RocketMQ: sidecar.RocketMQDoor{Listen: "127.0.0.1:0"}, Access: users}, sp)
	if err != nil {
		t.Fatal(err)
	}
	background(t, edge.Run)
	tools, err := admin.New(admin.Options{Server: remoting.ServerOptions{Network: network}, Listen: "127.0.0.1:0", Access: users})
	if err != nil {
		t.Fatal(err)
	}
	background(t, tools.Run)
	return map[string]string{
		"name server": names.Addr().String(), "broker": core.Addr().String(), "sidecar": edge.RocketMQAddr().String(), "controller": tools.Addr().String(),
	}
}

func background(t *testing.T, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
}

type call func(addr string, code protocol.RequestCode, h protocol.Header, body any) *protocol.Command

func callAs(t *testing.T, network sockets.Network, name, secret string) call {
	client := remoting.NewClient(remoting.ClientOptions{
		Network: network,
		Signer:  signature.NewSigner(signature.Credentials{AccessKey: name, SecretKey: secret}),
	})
	background(t, client.Run)
	return func(addr string, code protocol.RequestCode, h protocol.Header, body any) *protocol.Command {
		t.Helper()
		var text []byte
		var err error
		if body != nil {
			text, err = protocol.Marshal(body)
		}
		if err != nil {
			t.Fatal(err)
		}
		answer, err := client.Call(context.Background(), addr, protocol.NewRequest(code, h, text))
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
}

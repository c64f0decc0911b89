package gateway

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

const groupA, groupB, groupC = "127.0.0.1:1001", "127.0.0.1:1002", "127.0.0.1:1003"

var (
	tableOptions = access.Options{Settings: access.Settings{Authentication: true, Supers: []access.Login{{Name: "admin", Password: "secret"}}}}
	superUser    = signature.NewSigner(signature.Credentials{AccessKey: "admin", SecretKey: "secret"})
)

// A tableCluster has servers that consist of their tables of enrollments. A group is named by its address.
type tableCluster struct {
	t         *testing.T
	network   *memnet.Network
	client    *remoting.Client
	exchanged atomic.Int64 // bytes

	mu     sync.Mutex
	groups map[string]protocol.BrokerData
}

type tableServer struct {
	*access.Control
	dir  string
	stop func()
}

func tableTest(t *testing.T, test func(*testing.T, *tableCluster)) {
	fixture.Bubble(t, func(t *testing.T) {
		c := &tableCluster{t: t, network: memnet.New(), groups: map[string]protocol.BrokerData{}}
		c.client = remoting.NewClient(remoting.ClientOptions{Network: c.network, Signer: superUser})
		start(t, c.client.Run)
		test(t, c)
	})
}

func (c *tableCluster) run(address, dir string, without ...protocol.RequestCode) tableServer {
	control, err := access.Open(dir, tableOptions)
	fixture.Must(c.t, err)
	return tableServer{control, dir, c.serve(address, control, without...)}
}

func (c *tableCluster) serve(address string, control *access.Control, without ...protocol.RequestCode) (stop func()) {
	routes := control.Routes()
	maps.Copy(routes, control.EnrollmentRoutes())
	exchange := routes[protocol.ExchangeEnrollments].Handler
	routes[protocol.ExchangeEnrollments] = remoting.Route{Handler: func(ctx context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
		c.exchanged.Add(int64(len(req.Body)))
		resp, err := exchange(ctx, conn, req)
		if err == nil {
			c.exchanged.Add(int64(len(resp.Body)))
		}
		return resp, err
	}}
	routes[protocol.GetBrokerClusterInfo] = remoting.Route{Handler: func(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return protocol.NewJSONResponse(nil, &protocol.ClusterInfo{BrokerAddrTable: c.groups})
	}}
	for _, code := range without {
		delete(routes, code)
	}
	server, err := remoting.NewServer(remoting.ServerOptions{Listen: address, Network: c.network, Guard: control.Guard(nil)}, routes)
	fixture.Must(c.t, err)
	stopServer := start(c.t, server.Run)
	c.mu.Lock()
	defer c.mu.Unlock()
	if address != nameServerAddr {
		c.groups[address] = protocol.BrokerData{Cluster: "c", BrokerName: address, BrokerAddrs: map[int64]string{0: address}}
	}
	return func() {
		stopServer()
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.groups, address)
	}
}

type tableGateway struct {
	*Server
	t    *testing.T
	stop func()
}

func (c *tableCluster) gateway(otherNameServers ...string) tableGateway {
	authority, err := enroll.NewAuthority()
	fixture.Must(c.t, err)
	s, err := NewServer(Options{Listen: "127.0.0.1:0", Authority: authority, NameServers: []string{nameServerAddr},
		AllNameServers: append(otherNameServers, nameServerAddr), Signer: superUser, Network: c.network, Logger: discard})
	fixture.Must(c.t, err)
	return tableGateway{s, c.t, start(c.t, s.Run)}
}

func (c *tableCluster) call(address string, code protocol.RequestCode, body any) {
	c.t.Helper()
	text, err := json.Marshal(body)
	fixture.Must(c.t, err)
	resp, err := c.client.Call(c.t.Context(), address, protocol.NewRequest(code, nil, text))
	fixture.Must(c.t, err)
	fixture.Must(c.t, resp.Err())
	synctest.Wait()
}

func joinOf(edge, token string) *enroll.Request {
	return &enroll.Request{Uses: 1, Identity: enroll.Identity{Edge: edge, Enrollment: edge, Key: enroll.Fingerprint(edge), Token: token}}
}

func (g tableGateway) join(edge, token string) error {
	return g.record(g.t.Context(), joinOf(edge, token))
}

// login declares an edge that has joined with a token of its own name.
func (g tableGateway) login(edge, broker string) error {
	conn, err := g.o.Network.Dial(g.t.Context(), broker)
	fixture.Must(g.t, err)
	defer func() { _ = conn.Close() }()
	return g.declareEdge(g.t.Context(), conn, broker, &joinOf(edge, edge).Identity, netip.MustParseAddrPort(edgeIP+":1"))
}

func wantAtOnce(t *testing.T, f func() error) {
	t.Helper()
	began := time.Now()
	fixture.Must(t, f())
	if took := time.Since(began); took > 100*time.Millisecond {
		t.Errorf("took %v", took)
	}
}

func TestEveryGroupHonorsTheTable(t *testing.T) {
	fixture.Slow(t)
	for _, accident := range []string{"added", "wiped", "away", "slave"} {
		t.Run(accident, func(t *testing.T) {
			tableTest(t, func(t *testing.T, c *tableCluster) {
				c.run(nameServerAddr, t.TempDir())
				a, b, g := c.run(groupA, t.TempDir()), c.run(groupB, t.TempDir()), c.gateway()
				wantAtOnce(t, func() error { return g.join("stolen", "stolen") })
				time.Sleep(time.Minute)
				b.stop()
				fixture.Must(t, g.join("kept", "kept"))
				c.call(groupA, protocol.RevokeEdge, enroll.Revocation{Edge: "stolen"})
				c.call(groupA, protocol.RevokeEdge, enroll.Revocation{Token: "leaked"})
				a.stop()
				address := groupB
				switch accident {
				case "added":
					address, b = groupC, c.run(groupC, t.TempDir())
				case "wiped":
					b = c.run(groupB, t.TempDir())
				case "away":
					b = c.run(groupB, b.dir)
				case "slave":
					var err error
					b.Control, err = access.NewReplicated(b.dir, "", tableOptions)
					fixture.Must(t, err)
					c.serve(groupB, b.Control)
				}
				wantError(t, g.login("stolen", address), "has been revoked")
				if accident == "slave" {
					fixture.Must(t, b.Follow())
				}
				if got := b.Addresses(enroll.CommandTopic); len(got) != 2 {
					t.Errorf("commands are reserved for %q", got)
				}
				wantAtOnce(t, func() error { return g.login("kept", address) })
				wantError(t, g.join("other", "kept"), "used up")
				wantError(t, g.join("other", "leaked"), "token has been revoked")
			})
		})
	}
}

func TestRestoredHostWaitsForTheOtherGroup(t *testing.T) {
	tableTest(t, func(t *testing.T, c *tableCluster) {
		c.run(nameServerAddr, t.TempDir(), protocol.ExchangeEnrollments) // like Apache's
		a, b, g := c.run(groupA, t.TempDir()), c.run(groupB, t.TempDir()), c.gateway()
		fixture.Must(t, g.join("stolen", "stolen"))
		fixture.Must(t, g.join("kept", "kept"))
		time.Sleep(time.Second)
		backup := t.TempDir()
		fixture.Must(t, os.CopyFS(backup, os.DirFS(a.dir)))
		c.call(groupA, protocol.RevokeEdge, enroll.Revocation{Edge: "stolen"})
		g.stop()
		a.stop()
		b.stop()

		c.run(groupA, backup)
		g = c.gateway()
		for _, err := range []error{g.login("stolen", groupA), g.join("new", "new")} {
			if err == nil || isRefusal(err) {
				t.Fatalf("got %v, want a transient error", err)
			}
		}
		if problems := g.Problems(); len(problems) != 1 || !strings.Contains(problems[0].Cause, groupB) {
			t.Errorf("the problems are %v", problems)
		}
		b = c.run(groupB, b.dir)
		wantError(t, g.login("stolen", groupA), "has been revoked")

		b.stop() // permanently, which delays only one start
		g.stop()
		g = c.gateway()
		time.Sleep(staleTimeout + time.Second)
		wantAtOnce(t, func() error { return g.login("kept", groupA) })
		if problems := g.Problems(); len(problems) > 0 {
			t.Errorf("the problems are %v", problems)
		}
		g.stop()
		wantAtOnce(t, func() error { return c.gateway().login("kept", groupA) })
	})
}

func TestEmptyHostWaitsForAMajorityOfNameServers(t *testing.T) {
	tableTest(t, func(t *testing.T, c *tableCluster) {
		c.run(nameServerAddr, t.TempDir())
		c.run(groupA, t.TempDir())
		g := c.gateway(groupB)
		time.Sleep(emptyTimeout - time.Minute)
		wantError(t, g.join("a", "a"), "name server "+groupB)
		time.Sleep(time.Minute)
		fixture.Must(t, g.join("a", "a"))
		wantAtOnce(t, func() error { return c.gateway(groupA, groupB).login("a", groupA) })
	})
}

func TestNameServerKeepsTheTable(t *testing.T) {
	tableTest(t, func(t *testing.T, c *tableCluster) {
		names, a, g := c.run(nameServerAddr, t.TempDir()), c.run(groupA, t.TempDir()), c.gateway()
		fixture.Must(t, g.join("stolen", "stolen"))
		c.call(groupA, protocol.RevokeEdge, enroll.Revocation{Edge: "stolen"})
		g.stop()
		a.stop()
		names.stop()
		c.run(nameServerAddr, names.dir)
		c.gateway()
		time.Sleep(time.Minute)
		b := c.run(groupB, t.TempDir())
		time.Sleep(6 * time.Second)
		if !b.Revoked("stolen") {
			t.Error("the added group has not learned of the revocation")
		}
	})
}

func TestOneUseTokenInARace(t *testing.T) {
	tableTest(t, func(t *testing.T, c *tableCluster) {
		for _, address := range []string{nameServerAddr, groupA, groupB} {
			c.run(address, t.TempDir())
		}
		// The gateway of the loser reached the first master, which the other gateway did not list yet.
		c.call(groupA, protocol.EnrollEdge, joinOf("loser", "winner"))
		c.call(groupB, protocol.EnrollEdge, joinOf("winner", "winner"))
		gateways := []tableGateway{c.gateway(), c.gateway()}
		wantError(t, gateways[0].join("loser", "winner"), "used up")
		fixture.Must(t, gateways[0].login("winner", groupA))
		for token := range 10 {
			var admitted atomic.Int32
			var hosts sync.WaitGroup
			for host := range 4 {
				hosts.Go(func() {
					if gateways[host%2].join(fmt.Sprintf("e%d-%d", token, host), fmt.Sprint(token)) == nil {
						admitted.Add(1)
					}
				})
			}
			hosts.Wait()
			if admitted.Load() != 1 {
				t.Fatalf("a token has admitted %d hosts", admitted.Load())
			}
		}
	})
}

func TestReplacementAtAnIsolatedGroupRevokesTheOldHost(t *testing.T) {
	tableTest(t, func(t *testing.T, c *tableCluster) {
		for _, address := range []string{nameServerAddr, groupA, groupB} {
			c.run(address, t.TempDir())
		}
		replacement := joinOf("a", "later")
		replacement.Identity.Joined++
		c.call(groupA, protocol.EnrollEdge, joinOf("a", "a"))
		c.call(groupB, protocol.EnrollEdge, replacement)
		g := c.gateway()
		wantError(t, g.login("a", groupA), "revoked")
		fixture.Must(t, g.join("a", "later"))
	})
}

func TestCostOfALargeTable(t *testing.T) {
	fixture.Slow(t)
	tableTest(t, func(t *testing.T, c *tableCluster) {
		names, rows := c.run(nameServerAddr, t.TempDir()), make([]string, 5000)
		c.run(groupA, t.TempDir())
		for i := range rows {
			rows[i] = fmt.Sprintf(`"e%d":{"hosts":[{"id":"%016[1]d","token":"%016[1]d","key":"%043[1]d","authority":"%043[1]d"}]}`, i)
		}
		c.call(groupA, protocol.ExchangeEnrollments, enroll.Exchange{Rows: []byte("{" + strings.Join(rows, ",") + "}")})
		c.gateway()
		time.Sleep(10 * time.Second)
		c.exchanged.Store(0)
		c.call(groupA, protocol.RevokeEdge, enroll.Revocation{Edge: "e7"})
		if n := c.exchanged.Swap(0); n > 150_000 || !names.Revoked("e7") || len(names.Addresses(enroll.CommandTopic)) != len(rows) {
			t.Errorf("a revocation took %d bytes, and has arrived: %v", n, names.Revoked("e7"))
		}
		time.Sleep(10 * time.Minute)
		if n := c.exchanged.Load(); n > 60_000 {
			t.Errorf("ten idle minutes took %d bytes", n)
		}
	})
}

func TestOnlySuperUsersExchangeTables(t *testing.T) {
	tableTest(t, func(t *testing.T, c *tableCluster) {
		c.run(groupA, t.TempDir())
		create := protocol.NewRequest(protocol.AuthCreateUser, nil, []byte(`{"password": "secret"}`))
		create.AddField("username", "app")
		_, err := c.client.Call(t.Context(), groupA, create)
		fixture.Must(t, err)
		app := remoting.NewClient(remoting.ClientOptions{Network: c.network, Signer: signature.NewSigner(signature.Credentials{AccessKey: "app", SecretKey: "secret"})})
		start(t, app.Run)
		resp, err := app.Call(t.Context(), groupA, protocol.NewRequest(protocol.ExchangeEnrollments, nil, []byte("{}")))
		fixture.Must(t, err)
		wantError(t, resp.Err(), "only a super user")
		if mayPass(protocol.ExchangeEnrollments) {
			t.Error("the request passes a tunnel")
		}
	})
}

func FuzzMergeTable(f *testing.F) {
	f.Add([]byte(`{"a":{"hosts":[{"id":"1","token":"T"},{"id":"2","token":"U"},{"id":"1","token":"T","revoked":true}]},"group:x":{},"b":null}`))
	f.Fuzz(func(t *testing.T, rows []byte) {
		table := access.NewGatewayTable()
		if table.Merge(rows) != nil {
			return
		}
		digest, other := table.Digest(), access.NewGatewayTable()
		fixture.Must(t, other.Merge(table.Rows(digest.Differences(enroll.Digest{}))))
		if other.Digest() != digest {
			t.Error("a copy has another digest")
		}
	})
}

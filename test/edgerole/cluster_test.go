package edgerole

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

const (
	gatewayAddress = "10.0.0.1:443"
	secondBroker   = "10.0.0.1:20911"
)

// startCluster returns a core of three processes: a name server, and two broker groups, the first with the gateway.
func startCluster(t *testing.T) *core {
	c := newCore(t)
	var err error
	c.authority, err = enroll.NewAuthority()
	fixture.Must(t, err)
	nodetest.Start(t, c.host, t.TempDir(), secured, c.authorityKey(), "roles=[namesrv]", "namesrv.listen="+nameServer)
	c.startSecondGroup()
	c.settings = []string{"roles=[broker]", "gateway.listen=" + gatewayAddress, c.authorityKey()}
	c.start()
	return c
}

// authorityKey returns the setting that gives a host a copy of the authority, if the core has one.
func (c *core) authorityKey() string {
	if c.authority == nil {
		return "gateway.authority="
	}
	file := filepath.Join(c.t.TempDir(), "authority.pem")
	fixture.WriteFile(c.t, file, string(c.authority.PEM()))
	return "gateway.authority=" + file
}

func (c *core) startSecondGroup() {
	c.second = nodetest.Start(c.t, c.host, c.t.TempDir(), secured, c.authorityKey(),
		"roles=[broker]", "broker.name=broker-b", "broker.listen="+secondBroker, "broker.namesrv=["+nameServer+"]")
	time.Sleep(time.Second) // it registers
}

func (c *core) token(id *enroll.Identity) *enroll.Token {
	token, err := c.authority.NewToken(enroll.Claims{
		Addresses: []string{gatewayAddress}, Edge: id.Edge, Uses: 1, Expires: time.Now().Add(time.Hour).Unix(), Send: id.Send, Receive: id.Receive,
	})
	fixture.Must(c.t, err)
	return token
}

// join has an edge join through the gateway, and connects as it.
func (c *core) join(id *enroll.Identity) *peer {
	token := c.token(id)
	member, err := enroll.OpenMember(enroll.MemberOptions{Dir: c.t.TempDir(), Token: token})
	fixture.Must(c.t, err)
	urls, err := gateway.ParseURLs(gateway.EnrolledURLs(token.Addresses))
	fixture.Must(c.t, err)
	network := gateway.NewEnrolledNetwork(c.newHost(), urls, member, token)
	fixture.Must(c.t, network.Join(c.t.Context()))
	time.Sleep(time.Second) // the name server learns of it
	p := c.dial(network, nil)
	p.nameServer = gatewayAddress
	return p
}

// joinShop is startShop through the gateway.
func (c *core) joinShop(id *enroll.Identity, settings ...string) *shop {
	host := c.newHost()
	return c.runShop(host, host, c.t.TempDir(), append(settings, "sidecar.upstreams.core.token="+c.token(id).Text())...)
}

// ask sends an operator's request to the first broker.
func (c *core) ask(code protocol.RequestCode, request any) []byte {
	c.t.Helper()
	body, err := json.Marshal(request)
	fixture.Must(c.t, err)
	return c.admin.must(protocol.NewRequest(code, nil, body)).Body
}

// update changes edges at the first broker, and returns the warnings.
func (c *core) update(u enroll.Update, edges ...string) string {
	c.t.Helper()
	u.Edges = edges
	var result fleet.Updated
	fixture.Must(c.t, json.Unmarshal(c.ask(protocol.UpdateEdges, u), &result))
	return strings.Join(result.Warnings, "\n")
}

// listed returns an edge as 'sluice edge list' has it.
func (c *core) listed(edge string) fleet.Assessment {
	c.t.Helper()
	edges := c.Broker().Edges().List()
	if c.second != nil {
		edges = fleet.Merge(edges, c.second.Broker().Edges().List())
	}
	for _, e := range fleet.Triage(edges) {
		if e.ID == edge {
			return e
		}
	}
	c.t.Fatalf("edge %s is not listed", edge)
	return fleet.Assessment{}
}

func wantText(t *testing.T, text, part string) {
	t.Helper()
	if !strings.Contains(text, part) {
		t.Errorf("%q lacks %q", text, part)
	}
}

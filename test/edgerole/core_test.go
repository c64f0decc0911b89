// Package edgerole tests what an enrolled edge may do at a core. The edges of startCluster pass a gateway. Those of
// startCore are declared as a gateway would, but pass none, so the servers' own checks must hold.
package edgerole

import (
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

const (
	nameServer = "10.0.0.1:9876"
	broker     = "10.0.0.1:10911"
	adminHTTP  = "10.0.0.1:8080"

	secured        = "access={authentication: true, authorization: true, admin: {user: admin, password: admin-password}}"
	directUpstream = "sidecar.upstreams.core.namesrv=[" + nameServer + "]"
)

func signer(user string) *signature.Signer {
	return signature.NewSigner(signature.Credentials{AccessKey: user, SecretKey: user + "-password"})
}

// A core is a secured node with a name server and a broker.
type core struct {
	*nodetest.Node
	t     *testing.T
	site  *memnet.Site
	host  *memnet.Host
	dir   string
	last  netip.Addr // of the newest host
	admin *peer

	settings  []string
	second    *nodetest.Node    // another broker group, or nil
	authority *enroll.Authority // nil without a gateway
}

func startCore(t *testing.T) *core {
	c := newCore(t)
	c.settings = []string{"roles=[namesrv,broker]", "namesrv.listen=" + nameServer}
	c.start()
	return c
}

func newCore(t *testing.T) *core {
	c := &core{t: t, site: memnet.NewSite(0), dir: t.TempDir(), last: netip.MustParseAddr("10.0.0.1")}
	c.host = c.site.Boot(c.last)
	c.admin = c.dial(c.newHost(), signer("admin"))
	return c
}

func (c *core) start() {
	c.Node = nodetest.Start(c.t, c.host, c.dir, append(c.settings, secured, "broker.listen="+broker,
		"broker.namesrv=["+nameServer+"]", "broker.trace_topic=true", "admin.listen="+adminHTTP)...)
	time.Sleep(time.Second) // the broker registers
}

func (c *core) newHost() *memnet.Host {
	c.last = c.last.Next()
	return c.site.Boot(c.last)
}

// identity returns that of a token with the default topics.
func identity(edge string) *enroll.Identity {
	return &enroll.Identity{Edge: edge, Send: []string{"*"}, Receive: []string{"commands", "commands-" + edge}, Enrollment: edge, Token: edge}
}

// enroll records an edge, and returns the network of its host.
func (c *core) enroll(id *enroll.Identity) sockets.Network {
	body, _ := json.Marshal(enroll.Request{Identity: *id, Uses: 1})
	c.admin.must(protocol.NewRequest(protocol.EnrollEdge, nil, body))
	return tunnels{c.newHost(), id}
}

// edge enrolls an edge, and connects as it.
func (c *core) edge(id *enroll.Identity) *peer { return c.dial(c.enroll(id), nil) }

// user creates a user with all actions on some resources, and connects as it.
func (c *core) user(name string, resources ...string) *peer {
	var policy protocol.PolicyInfo
	for _, r := range resources {
		policy.Entries = append(policy.Entries, protocol.PolicyEntryInfo{Resource: r, Actions: []string{"Pub", "Sub"}, Decision: "Allow"})
	}
	user, _ := json.Marshal(protocol.UserInfo{Password: name + "-password", UserType: "Normal"})
	rules, _ := json.Marshal(protocol.ACLInfo{Policies: []protocol.PolicyInfo{policy}})
	c.admin.must(protocol.NewRequest(protocol.AuthCreateUser, &protocol.UserRequest{Username: name}, user))
	c.admin.must(protocol.NewRequest(protocol.AuthCreateACL, &protocol.ACLRequest{Subject: "User:" + name}, rules))
	return c.dial(c.newHost(), signer(name))
}

// tunnels is a network whose connections to the core begin with a gateway's declaration of an edge.
type tunnels struct {
	sockets.Network
	id *enroll.Identity
}

func (n tunnels) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	req := access.DeclareEdge(n.id, sockets.AddrPort(conn.LocalAddr()))
	req.Flag, req.Opaque = protocol.FlagOneWay, -1
	signer("admin").Sign(req)
	_, err = conn.Write(req.AppendTo(nil))
	return conn, err
}

// A peer makes single requests.
type peer struct {
	t       *testing.T
	client  *remoting.Client
	replies chan string // the bodies that the broker has pushed

	broker, nameServer string
}

func (c *core) dial(network sockets.Network, s *signature.Signer) *peer {
	p := &peer{t: c.t, replies: make(chan string, 8), broker: broker, nameServer: nameServer}
	p.client = remoting.NewClient(remoting.ClientOptions{Network: network, Signer: s, Table: remoting.Table{
		protocol.PushReplyMessageToClient: {Handler: func(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
			p.replies <- string(req.Body)
			return protocol.NewResponse(protocol.Success, "", nil, nil), nil
		}},
	}})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = p.client.Run(ctx) }) // a failure shows in the calls
	c.t.Cleanup(func() { cancel(); running.Wait() })
	return p
}

func (p *peer) callAt(addr string, req *protocol.Command) *protocol.Command {
	p.t.Helper()
	resp, err := p.client.Call(p.t.Context(), addr, req)
	if err != nil {
		p.t.Fatalf("%s: %v", req.RequestCode(), err)
	}
	return resp
}

// want makes a request of the broker, and checks the response's code.
func (p *peer) want(code protocol.ResponseCode, req *protocol.Command) *protocol.Command {
	p.t.Helper()
	resp := p.callAt(p.broker, req)
	if resp.ResponseCode() != code {
		p.t.Errorf("%s: %s %q, want %s", req.RequestCode(), resp.ResponseCode(), resp.Remark, code)
	}
	return resp
}

func (p *peer) must(req *protocol.Command) *protocol.Command {
	p.t.Helper()
	return p.want(protocol.Success, req)
}

// properties encodes names and values.
func properties(pairs ...string) (props []byte) {
	for i := 0; i < len(pairs); i += 2 {
		props = message.AppendProperty(props, pairs[i], pairs[i+1])
	}
	return props
}

func send(code protocol.RequestCode, topic, body string, pairs ...string) *protocol.Command {
	return protocol.NewRequest(code, &protocol.SendMessageRequestV2{
		ProducerGroup: []byte("p"), Topic: []byte(topic), DefaultTopic: []byte(message.TopicAutoCreate), DefaultTopicQueueNums: 1,
		Properties: properties(pairs...),
	}, []byte(body))
}

func pull(group, topic, subscription string) *protocol.Command {
	return protocol.NewRequest(protocol.PullMessage, &protocol.PullMessageRequest{
		ConsumerGroup: []byte(group), Topic: []byte(topic), MaxMsgNums: 32, SysFlag: protocol.PullSubscription, Subscription: []byte(subscription),
	}, nil)
}

// messages returns those of a pull, after a second in which topics are registered and edges forward.
func (p *peer) messages(req *protocol.Command) (all []*message.Message) {
	p.t.Helper()
	time.Sleep(time.Second)
	for records := p.callAt(p.broker, req).Body; len(records) > 0; {
		v, err := message.ViewOf(records)
		if err != nil {
			p.t.Fatal(err)
		}
		all, records = append(all, &message.Message{Body: v.Body(), Properties: v.Properties()}), records[v.Size():]
	}
	return all
}

// stored returns the messages of the first queues of a topic.
func (c *core) stored(topic string) (all []*message.Message) {
	for _, queue := range []string{"0", "1", "2", "3"} {
		req := pull("audit", topic, "*")
		set(req, "queueId", queue)
		all = append(all, c.admin.messages(req)...)
	}
	return all
}

func bodies(ms []*message.Message) (all []string) {
	for _, m := range ms {
		all = append(all, string(m.Body))
	}
	return all
}

func property(m *message.Message, name string) string {
	value, _ := m.Property(name)
	return value
}

// set replaces a field.
func set(req *protocol.Command, name, value string) {
	req.Fields = slices.DeleteFunc(req.Fields, func(f protocol.Field) bool { return string(f.Key) == name })
	req.AddField(name, value)
}

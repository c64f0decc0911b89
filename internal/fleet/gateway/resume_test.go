package gateway

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/memfs"
)

const resumingGateway = "127.0.0.1:9443"

func (c *tableCluster) gatewayOf(authority *enroll.Authority) (stop func()) {
	s, err := NewServer(Options{Listen: resumingGateway, Authority: authority, NameServers: []string{nameServerAddr},
		AllNameServers: []string{nameServerAddr}, Signer: superUser, Network: c.network, Logger: discard})
	must(c.t, err)
	return start(c.t, s.Run)
}

func (c *tableCluster) joinedEdge(authority *enroll.Authority) *Network {
	token, err := authority.NewToken(enroll.Claims{Addresses: []string{resumingGateway}, Uses: 1, Expires: time.Now().Add(time.Hour).Unix()})
	must(c.t, err)
	member, err := enroll.OpenMember(enroll.MemberOptions{Dir: "/identity", FS: memfs.New().Mount(func(memfs.Op) error { return nil }), Token: token, Edge: "plant"})
	must(c.t, err)
	urls, err := ParseURLs(EnrolledURLs(token.Addresses))
	must(c.t, err)
	edge := NewEnrolledNetwork(c.network, urls, member, token)
	must(c.t, edge.Join(c.t.Context()))
	return edge
}

// dialAtStandIn has the edge dial a listener that reads its ClientHello, responds with some bytes and closes.
func (c *tableCluster) dialAtStandIn(edge *Network, response []byte) {
	listener, err := c.network.Listen(resumingGateway)
	must(c.t, err)
	defer func() { _ = listener.Close() }()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			_, _ = conn.Read(make([]byte, 1<<16))
			_, _ = conn.Write(response)
			_ = conn.Close()
		}
	}()
	if dial(c.t, edge, groupA) == nil {
		c.t.Fatal("the stand-in has opened a tunnel")
	}
}

func TestAnEdgeResumesItsSessionAtARestartedGateway(t *testing.T) {
	decryptError := []byte{21, 3, 3, 0, 2, 2, 51} // the alert for a ticket that does not match its key
	for name, c := range map[string]struct {
		response []byte
		rotated  bool
		want     bool
	}{
		"after it was turned away": {nil, false, true},
		"not after an alert":       {decryptError, false, false},
		"not under another key":    {nil, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			tableTest(t, func(t *testing.T, cluster *tableCluster) {
				cluster.run(nameServerAddr, t.TempDir())
				cluster.run(groupA, t.TempDir())
				authority, err := enroll.NewAuthority()
				must(t, err)
				stop := cluster.gatewayOf(authority)
				edge := cluster.joinedEdge(authority)
				must(t, dial(t, edge, groupA))
				stop()
				cluster.dialAtStandIn(edge, c.response)

				if c.rotated {
					authority, err = authority.Rotate()
					must(t, err)
				}
				cluster.gatewayOf(authority)
				var resumed []bool
				config := edge.enrollment.configs[resumingGateway]
				verify := config.VerifyConnection
				config.VerifyConnection = func(s tls.ConnectionState) error {
					resumed = append(resumed, s.DidResume)
					return verify(s)
				}
				must(t, dial(t, edge, groupA))
				if len(resumed) != 1 || resumed[0] != c.want {
					t.Errorf("the handshakes have resumed: %v", resumed)
				}
			})
		})
	}
}

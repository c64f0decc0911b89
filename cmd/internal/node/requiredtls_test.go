package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

var (
	forServers = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	forClients = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	loopbackIP = []net.IP{net.IPv4(127, 0, 0, 1)}
)

func newAuthority(t *testing.T, name string) *fixture.Issued {
	return new(fixture.Issue(t, nil, x509.Certificate{Subject: pkix.Name{CommonName: name}}))
}

// tlsKeys returns a TLS section with a certificate and further keys.
func tlsKeys(files fixture.Issued, more ...string) string {
	return fmt.Sprintf("{cert: %q, key: %q, %s}", files.Cert, files.Key, strings.Join(more, ", "))
}

// joinFiles replaces a file with the content of others.
func joinFiles(t *testing.T, to string, from ...string) {
	t.Helper()
	var all []byte
	for _, file := range from {
		text, err := os.ReadFile(file)
		must(t, err)
		all = append(all, text...)
	}
	fixture.WriteFile(t, to, string(all))
}

// presenting returns a client's configuration that trusts every server. files may be nil.
func presenting(t *testing.T, files *fixture.Issued) *tls.Config {
	config := &tls.Config{InsecureSkipVerify: true}
	if files != nil {
		config.Certificates = []tls.Certificate{files.Pair(t)}
	}
	return config
}

// handshake returns the server's certificate, or the error with which the server has rejected the client.
func handshake(t *testing.T, network *memnet.Network, address string, config *tls.Config) (*x509.Certificate, error) {
	t.Helper()
	socket, err := network.Dial(t.Context(), address)
	must(t, err)
	defer func() { _ = socket.Close() }()
	conn := tls.Client(socket, config)
	if err := conn.HandshakeContext(t.Context()); err != nil {
		return nil, err
	}
	must(t, conn.SetReadDeadline(time.Now().Add(time.Second)))
	if _, err := conn.Read(make([]byte, 1)); !os.IsTimeout(err) { // TLS 1.3 rejects a client after its handshake
		return nil, err
	}
	return conn.ConnectionState().PeerCertificates[0], nil
}

func acceptsPlainText(t *testing.T, network *memnet.Network, address string) bool {
	t.Helper()
	conn, err := network.Dial(t.Context(), address)
	must(t, err)
	defer func() { _ = conn.Close() }()
	_, err = conn.Write(protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil).AppendTo(nil))
	must(t, err)
	_, err = conn.Read(make([]byte, 1))
	return err == nil
}

func TestListenersAcceptOnlyCertificatesFromTheClientCA(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network, ca := memnet.New(), newAuthority(t, "ca")
		section := tlsKeys(fixture.Issue(t, ca, x509.Certificate{}), "client_ca: "+ca.Cert)
		settings := []string{
			"roles=namesrv,broker,sidecar,controller", "gateway.listen=127.0.0.1:443", "controller.peer_listen=127.0.0.1:0",
			"sidecar.inputs.mqtt.listen=127.0.0.1:1883", "sidecar.inputs.mqtt.topic_map=[{filter: '#', topic: demo}]", "sidecar.inputs.syslog.tcp=127.0.0.1:6514",
		}
		for key := range strings.FieldsSeq("namesrv broker controller gateway sidecar.inputs.rocketmq sidecar.inputs.http sidecar.inputs.mqtt sidecar.inputs.syslog") {
			settings = append(settings, key+".tls="+section)
		}
		n := nodetest.Start(t, network, t.TempDir(), settings...)
		intermediate := fixture.Issue(t, ca, x509.Certificate{IsCA: true, Subject: pkix.Name{CommonName: "intermediate"}})
		chained := fixture.Issue(t, &intermediate, x509.Certificate{})
		joinFiles(t, chained.Cert, chained.Cert, intermediate.Cert)
		for name, c := range map[string]struct {
			files    *fixture.Issued
			accepted bool
		}{
			"valid":             {new(fixture.Issue(t, ca, x509.Certificate{ExtKeyUsage: forClients})), true},
			"with its issuer":   {&chained, true},
			"none":              {nil, false},
			"another authority": {new(fixture.Issue(t, newAuthority(t, "ca"), x509.Certificate{})), false},
			"expired":           {new(fixture.Issue(t, ca, x509.Certificate{NotAfter: time.Now().Add(-time.Minute)})), false},
			"for servers":       {new(fixture.Issue(t, ca, x509.Certificate{ExtKeyUsage: forServers})), false},
		} {
			for _, listener := range []node.ListenerName{
				node.Namesrv, node.Broker, node.Controller, node.Gateway, node.SidecarRocketMQ, node.SidecarHTTP, node.SidecarMQTT, node.SidecarSyslogTCP,
			} {
				if _, err := handshake(t, network, n.Addr(listener), presenting(t, c.files)); (err == nil) != c.accepted {
					t.Errorf("%s, certificate %q: %v", listener, name, err)
				}
			}
		}
	})
}

func TestRocketMQPortsRejectPlainTextIfRequired(t *testing.T) {
	fixture.Slow(t)
	for _, required := range []bool{false, true} {
		fixture.Bubble(t, func(t *testing.T) {
			network, section := memnet.New(), tlsKeys(*newAuthority(t, "own"), fmt.Sprint("required: ", required))
			n := nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker,sidecar,controller", "controller.peer_listen=127.0.0.1:0",
				"namesrv.tls="+section, "broker.tls="+section, "controller.tls="+section, "sidecar.inputs.rocketmq.tls="+section)
			secure := connect(t, client.Options{Network: network, TLS: presenting(t, nil)})
			const brokerVIP, sidecarVIP = "127.0.0.1:10909", "127.0.0.1:9798"
			for _, address := range []string{n.Addr(node.Namesrv), n.Addr(node.Broker), brokerVIP, n.Addr(node.Controller), n.Addr(node.SidecarRocketMQ), sidecarVIP} {
				if acceptsPlainText(t, network, address) == required {
					t.Errorf("%s ignores required: %v", address, required)
				}
				_, err := secure.Call(t.Context(), address, protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil))
				must(t, err)
			}
		})
	}
}

func TestProbesNeedNoClientCertificate(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		network, ca := memnet.New(), newAuthority(t, "ca")
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv", adminListen, "admin.tls="+tlsKeys(*newAuthority(t, "own"), "client_ca: "+ca.Cert))
		get := func(files *fixture.Issued, path string) string {
			transport := &http.Transport{DialContext: network.DialContext, DisableKeepAlives: true, TLSClientConfig: presenting(t, files)}
			request, err := http.NewRequest(http.MethodGet, "https://"+adminAddr+path, http.NoBody)
			must(t, err)
			response, err := transport.RoundTrip(request)
			if err != nil {
				return "no response"
			}
			body, err := io.ReadAll(response.Body)
			must(t, err)
			must(t, response.Body.Close())
			return fmt.Sprint(response.StatusCode, " with body ", len(body) > 0)
		}
		valid, foreign := fixture.Issue(t, ca, x509.Certificate{}), newAuthority(t, "ca")
		for path, without := range map[string]string{
			"/healthz": "200 with body false", "/readyz": "200 with body false",
			"/metrics": "403 with body true", "/v1/status": "403 with body true", "/console/": "403 with body true",
		} {
			if got := [...]string{get(nil, path), get(&valid, path), get(foreign, path)}; got != [...]string{without, "200 with body true", "no response"} {
				t.Errorf("%s without a certificate, with a valid and with a foreign one: %q", path, got)
			}
		}
	})
}

// The certificate is like a public one: for servers only, without an IP address, and not from the clients' authority.
func TestANodeReachesItsOwnListeners(t *testing.T) {
	fixture.Slow(t)
	for _, listeners := range []string{"namesrv broker", "namesrv", "broker"} {
		fixture.Bubble(t, func(t *testing.T) {
			s := newGatewaySite(t)
			own := fixture.Issue(t, newAuthority(t, "public"), x509.Certificate{DNSNames: []string{"core.example.com"}, ExtKeyUsage: forServers})
			settings := []string{s.gateway(443)}
			for listener := range strings.FieldsSeq(listeners) {
				settings = append(settings, listener+".tls="+tlsKeys(own, "client_ca: "+newAuthority(t, "clients").Cert))
			}
			core := nodetest.Start(t, s.network, t.TempDir(), settings...)
			post(t, s.network, core, "from its own sidecar")
			command := connect(t, client.Options{Network: node.ContactOf(core.Config()).TLS.Network(s.network)})
			awaitBodies(t, command, "demo", "from its own sidecar")
			post(t, s.network, s.startEdge(t.TempDir(), "wss://core.example.com", "sidecar.inputs.rocketmq.listen=", "sidecar.inputs.http.listen=127.0.0.1:0"), "from an edge")
			eventually(t, func() error {
				if bodies, err := bodiesOf(t.Context(), command, "demo"); len(bodies) != 2 {
					return fmt.Errorf("%s: the core has %q: %w", listeners, bodies, err)
				}
				return nil
			})
		})
	}
}

func TestABrokerVerifiesNameServersOnOtherHosts(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		ca := newAuthority(t, "ca")
		issue := func(from *fixture.Issued, addresses []net.IP) fixture.Issued {
			return fixture.Issue(t, from, x509.Certificate{IPAddresses: addresses})
		}
		shared, chain, mutual := issue(ca, nil), issue(ca, nil), "client_ca: "+ca.Cert
		joinFiles(t, chain.Cert, chain.Cert, ca.Cert)
		for _, c := range []struct{ namesrv, broker, reason string }{
			{tlsKeys(shared, "required: true"), tlsKeys(shared, "required: true"), ""},
			{tlsKeys(issue(ca, loopbackIP), mutual), tlsKeys(issue(ca, nil), mutual), ""},
			{tlsKeys(issue(ca, loopbackIP)), tlsKeys(chain, "required: true"), ""},
			{tlsKeys(issue(ca, nil), mutual), tlsKeys(issue(ca, nil), mutual), "IP SANs"},
			{tlsKeys(issue(newAuthority(t, "other"), loopbackIP)), tlsKeys(chain, mutual), "unknown authority"},
			{"{}", tlsKeys(shared, "required: true"), "requires TLS within its cluster"},
		} {
			network, code := memnet.New(), ""
			if c.reason != "" {
				code = "namesrv-unreachable"
			}
			nodetest.Start(t, network, t.TempDir(), "roles=namesrv", "namesrv.tls="+c.namesrv)
			expectProblems(t, nodetest.Start(t, network, t.TempDir(), "roles=broker", "broker.tls="+c.broker), time.Second, code, c.reason)
		}
	})
}

func TestFormerMastersRelayClientsThatNeedCertificates(t *testing.T) {
	fixture.Slow(t)
	for store, listener := range map[string]node.ListenerName{"broker": node.Broker, "sidecar": node.SidecarRocketMQ} {
		fixture.Bubble(t, func(t *testing.T) {
			network, ca := memnet.New(), newAuthority(t, "ca")
			section := tlsKeys(*newAuthority(t, "own"), "client_ca: "+ca.Cert)
			nodetest.Start(t, network, t.TempDir(), "roles=namesrv", "namesrv.tls="+section)
			key := map[string]string{"broker": "broker.tls=", "sidecar": "sidecar.inputs.rocketmq.tls="}[store]
			p := newPair(t, network, store, key+section).start()
			c := connect(t, client.Options{Network: network, TLS: presenting(t, new(fixture.Issue(t, ca, x509.Certificate{})))})
			must(t, admin.CreateTopic(t.Context(), c, p.master.Addr(listener), oneQueue("orders")))
			p.switchRoles(handOver)
			synctest.Wait()
			c.Remote().CloseConns()
			_, err := c.CallOK(t.Context(), p.slave.Addr(listener), javaSend("relayed"))
			must(t, err)
			if acceptsPlainText(t, network, p.slave.Addr(listener)) {
				t.Errorf("the former master of a %s accepts plain text", store)
			}
		})
	}
}

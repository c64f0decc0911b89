package gateway

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/net/wsstream"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

func TestOnlyRegisteredBrokersAreReached(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const slave = "127.0.0.1:10921"
		s := newSite(t)
		s.serve(slave, remoting.Table{})
		edge := s.edge(gatewayURL)
		var dials sync.WaitGroup
		for range 20 {
			dials.Go(func() { wantError(t, dial(t, edge, slave), `"127.0.0.1:10921" is not a registered broker`) })
		}
		if dials.Wait(); s.lists.Load() > 2 {
			t.Errorf("20 dials at once made %d requests to the name server", s.lists.Load())
		}
		s.register(brokerAddr, slave, "127.0.0.1:1", "unix:/run/x")
		must(t, dial(t, edge, slave))
		wantError(t, dial(t, edge, "127.0.0.1:1"), "the gateway cannot reach the broker 127.0.0.1:1: dial tcp 127.0.0.1:1: connection refused")
		wantError(t, dial(t, edge, "unix:/run/x"), "is not a registered broker")

		s.register(brokerAddr)
		time.Sleep(listLifetime)
		wantError(t, dial(t, edge, slave), "is not a registered broker")

		s.stopNameServer()
		time.Sleep(listLifetime)
		must(t, dial(t, edge, brokerAddr))
		wantError(t, dial(t, edge, slave), "the gateway cannot list its cluster's brokers: name server 127.0.0.1:9876")
		wantError(t, dial(t, edge, "core.example.com:443"), "the gateway cannot reach a name server")
	})
}

// respond serves a fixed response to each HTTP request at an address.
func (s *site) respond(address, response string) {
	listener, err := s.network.Listen(address)
	must(s.t, err)
	start(s.t, func(ctx context.Context) error {
		sockets.Serve(ctx, listener, func(conn net.Conn) {
			_, _ = conn.Read(make([]byte, 4096))
			_, _ = io.WriteString(conn, response)
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		})
		return nil
	})
}

func TestErrorsNameTheirCause(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		s.startGateway("127.0.0.1:80", nil)
		for port, response := range map[int]string{
			403: "403 Forbidden", 404: "404 Not Found", 502: "502 Bad Gateway", 200: "200 OK", 301: "301 Moved\r\nLocation: /sluice/",
			999: "200 OK\r\nLong: " + strings.Repeat("x", 2*wsstream.MaxHandshake),
		} {
			s.respond(fmt.Sprint("127.0.0.1:", port), "HTTP/1.1 "+response+"\r\nContent-Length: 0\r\n\r\n")
		}
		s.respond("127.0.0.1:1", "")
		for url, want := range map[string]string{
			"wss://other.example.com":   "gateway wss://other.example.com: tls: failed to verify certificate: x509: certificate is valid for core.example.com",
			"wss://core.example.com:80": "the port does not speak TLS",
			"ws://core.example.com:443": "400 Bad Request: check whether the port needs wss://",
			"ws://proxy:404/prefix":     "gateway ws://proxy:404/prefix: the server responds 404 Not Found: check the URL's path",
			"ws://proxy:403":            "403 Forbidden: allow this edge",
			"ws://proxy:502":            "502 Bad Gateway: the reverse proxy cannot reach the gateway",
			"ws://proxy:200":            "it is not a Sluice gateway",
			"ws://proxy:301":            `it redirects to "/sluice/"`,
			"ws://proxy:999":            "the response to the handshake exceeds",
			"ws://proxy:1":              "no response to the handshake",
			"ws://proxy:2":              "connection refused",
		} {
			wantError(t, dial(t, s.edge(url), brokerAddr), want)
		}
	})
}

func TestOtherRequestsAreRejected(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		s.startGateway("127.0.0.1:80", nil)
		const upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n"
		const tunnel = upgrade + "Sec-WebSocket-Protocol: " + subprotocol + "\r\n"
		for _, c := range []struct{ query, headers, want string }{
			{"target=namesrv", "", "pass on the headers Upgrade and Connection"},
			{"target=namesrv", upgrade, "needs the WebSocket subprotocol"},
			{"target=namesrv", tunnel + "Origin: http://core\r\n", "does not serve browsers"},
			{"", tunnel, "must pass on the query"},
			{"target=namesrv", tunnel, "unsupported version"},
		} {
			conn, err := s.network.Dial(t.Context(), "127.0.0.1:80")
			must(t, err)
			_, err = fmt.Fprintf(conn, "GET /?%s HTTP/1.1\r\nHost: core\r\n%s\r\n", c.query, c.headers)
			must(t, err)
			response, err := io.ReadAll(conn)
			if must(t, err); !strings.Contains(string(response), http.StatusText(http.StatusBadRequest)) || !strings.Contains(string(response), c.want) {
				t.Errorf("got %q, want a rejection with %q", response, c.want)
			}
		}
	})
}

func TestTunnelsAndHandshakesAreBounded(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		s.gateway.mu.Lock()
		s.gateway.limit = 1
		s.gateway.mu.Unlock()
		edge := s.edge(gatewayURL)
		conn, err := edge.Dial(t.Context(), brokerAddr)
		must(t, err)
		wantError(t, dial(t, edge, brokerAddr), "has its limit")
		must(t, conn.Close())
		synctest.Wait()
		must(t, dial(t, edge, brokerAddr))

		silent, err := s.network.Dial(t.Context(), "127.0.0.1:443")
		must(t, err)
		must(t, silent.SetDeadline(time.Now().Add(2*httpguard.HeaderTimeout)))
		_, err = silent.Write([]byte{0x16})
		must(t, err)
		_, err = io.ReadAll(silent)
		must(t, err)
	})
}

func TestABrokerIsReachedThroughAnyWorkingGateway(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		s.respond("127.0.0.1:1", "")
		edge := s.edge("wss://core.example.com:1, wss://core.example.com:2, tls://core.example.com")
		edge.preferred.Store(0)
		for _, want := range []time.Duration{minStagger, 0} {
			began := time.Now()
			if must(t, dial(t, edge, brokerAddr)); time.Since(began) != want {
				t.Errorf("the dial took %s, want %s", time.Since(began), want)
			}
		}
		err := dial(t, s.edge("wss://core.example.com:1, wss://core.example.com:2"), brokerAddr)
		wantError(t, err, "core.example.com:1: no response")
		wantError(t, err, "connection refused")
	})
}

func TestLaterTunnelsResumeTheSession(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		var resumed atomic.Int64
		s.roots.VerifyConnection = func(state tls.ConnectionState) error {
			if state.DidResume {
				resumed.Add(1)
			}
			return nil
		}
		edge := s.edge(gatewayURL)
		for range 3 {
			must(t, dial(t, edge, brokerAddr))
		}
		if resumed.Load() != 2 {
			t.Errorf("%d of 3 tunnels resumed a session", resumed.Load())
		}
	})
}

func TestATunnelAvoidsAFrozenNameServer(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const frozen = "127.0.0.1:1"
		s := newSite(t)
		s.respond(frozen, "")
		server, err := NewServer(Options{
			Listen: "127.0.0.1:444", TLS: s.serverTLS, NameServers: []string{frozen, nameServerAddr}, Network: s.network, Logger: discard,
		})
		must(t, err)
		start(t, server.Run)
		for range 2 {
			began, edge := time.Now(), s.client(s.edge("wss://core.example.com:444"))
			_, err := edge.Call(t.Context(), "core.example.com:444", protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil))
			if err != nil || time.Since(began) > nameServerStagger {
				t.Errorf("%v after %s", err, time.Since(began))
			}
		}
	})
}

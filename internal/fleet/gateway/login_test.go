package gateway

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/net/prelogin"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

const (
	securedSlots, securedEntries = 8, 64
	securedURL                   = gatewayURL + ":444"
	securedAddr                  = "127.0.0.1:444"
)

// secure replaces the broker by one that requires a login, and adds a gateway in the same process.
func (s *site) secure() (*Server, *signature.Signer) {
	s.stopBroker()
	control, err := access.Open(s.t.TempDir(), access.Options{Settings: access.Settings{Authentication: true, Supers: []access.Login{{Name: "admin", Password: "secret"}}}})
	must(s.t, err)
	budget := membudget.New(membudget.Default)
	budget.LimitLogins(prelogin.New(membudget.Default/256*securedSlots, func() bool { return true }))
	broker, err := remoting.NewServer(remoting.ServerOptions{Listen: brokerAddr, Network: s.network, Guard: control.Guard(nil), Budget: budget, TLS: s.serverTLS},
		remoting.Table{protocol.SendMessageV2: {Handler: echo}, protocol.DeclareClient: control.Routes()[protocol.DeclareClient]})
	must(s.t, err)
	start(s.t, broker.Run)
	gateway, err := NewServer(Options{
		Listen: securedAddr, TLS: s.serverTLS, NameServers: []string{nameServerAddr}, Network: s.network, Logger: discard,
		Signer: control.Signer(), Budget: budget,
	})
	must(s.t, err)
	start(s.t, gateway.Run)
	return gateway, control.Signer()
}

func TestStrangersAreBoundedAndCrowdOutNoEdgeAtTheirAddress(t *testing.T) {
	fixture.Slow(t)
	type dialer func(*site) (net.Conn, error)
	port := func(address string) dialer {
		return func(s *site) (net.Conn, error) { return outside{s.network, s}.Dial(s.t.Context(), address) }
	}
	encrypted := func(s *site) (net.Conn, error) {
		conn, err := port(securedAddr)(s)
		return tls.Client(conn, &tls.Config{RootCAs: s.roots.RootCAs, ServerName: "core.example.com"}), err
	}
	tunnel := func(s *site) (net.Conn, error) { return s.edge(securedURL).Dial(s.t.Context(), brokerAddr) }
	wrong := send(nil)
	signature.NewSigner(signature.Credentials{AccessKey: "admin", SecretKey: "guess"}).Sign(wrong)
	large := send(make([]byte, 15<<20)).AppendTo(nil)[:300<<10]
	for name, c := range map[string]struct {
		dial dialer
		sent []byte
	}{
		"silent":                    {port(securedAddr), nil},
		"half a handshake":          {port(securedAddr), []byte{0x16, 3, 1}},
		"half a request":            {encrypted, []byte("GET / HT")},
		"idle tunnel":               {tunnel, nil},
		"unsigned":                  {tunnel, send(nil).AppendTo(nil)},
		"wrongly signed":            {tunnel, wrong.AppendTo(nil)},
		"unsupported":               {tunnel, protocol.NewRequest(protocol.Heartbeat, nil, nil).AppendTo(nil)},
		"large frame":               {tunnel, large},
		"large header":              {tunnel, []byte{0, 9, 0, 0, 0, 8, 0, 0}},
		"handshake at the broker":   {port(brokerAddr), []byte{0x16, 3, 1}},
		"large frame at the broker": {port(brokerAddr), large},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s := newSite(t)
				gateway, signer := s.secure()
				var closed, open atomic.Int64
				newEdge := func() *remoting.Client {
					edge := remoting.NewClient(remoting.ClientOptions{
						Network: s.edge(securedURL), Signer: signer, ConnectTimeout: 10 * time.Second, OnClose: func(*remoting.Conn) { closed.Add(1) },
					})
					start(t, edge.Run)
					return edge
				}
				call := func(edge *remoting.Client, size int, limit time.Duration) {
					ctx, cancel := context.WithTimeout(t.Context(), limit)
					defer cancel()
					req := send(make([]byte, size))
					req.AddField("i", string(make([]byte, size/100)))
					resp, err := edge.Call(ctx, brokerAddr, req)
					must(t, err)
					must(t, resp.Err())
				}
				early := newEdge()
				call(early, 1, time.Second)
				for range securedEntries + 2*securedSlots {
					go func() {
						open.Add(1)
						defer open.Add(-1)
						if conn, err := c.dial(s); err == nil {
							context.AfterFunc(t.Context(), func() { _ = conn.Close() })
							_, _ = conn.Write(c.sent)
							_, _ = io.Copy(io.Discard, conn)
						}
					}()
					time.Sleep(time.Millisecond)
				}
				synctest.Wait()
				if tunnels := gateway.Stats().Tunnels; open.Load() > securedEntries || tunnels > securedSlots+1 {
					t.Errorf("%d strangers are connected, and %d tunnels open", open.Load(), tunnels)
				}
				call(early, 1<<20, time.Millisecond)
				call(newEdge(), 1, 4*time.Second)
				time.Sleep(7 * time.Second)
				if closed.Load() > 0 {
					t.Error("an edge was disconnected after its login")
				}
			})
		})
	}
}

package gateway

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/net/prelogin"
	"github.com/sluicemq/sluice/internal/net/wsstream"
	"github.com/sluicemq/sluice/sockets"
)

// An enrollment is what a Network needs to connect as an enrolled edge.
type enrollment struct {
	member *enroll.Member
	token  *enroll.Token // may be nil
	next   atomic.Int64  // counts failed applications, so that each begins at another gateway

	mu         sync.Mutex
	credential *enroll.Credential
	configs    map[string]*tls.Config // of credential, by gateway; they have the sessions
}

// NewEnrolledNetwork is NewNetwork for an edge that has joined, or that joins with the token.
func NewEnrolledNetwork(below sockets.Network, urls []URL, member *enroll.Member, token *enroll.Token) *Network {
	n := NewNetwork(below, urls, nil)
	n.enrollment = &enrollment{member: member, token: token}
	return n
}

// Join is enroll.Member.Join through the gateways.
func (n *Network) Join(ctx context.Context) error {
	return n.enrollment.member.Join(ctx, n.core(n.gateways[0]), n.enrollment.token)
}

// core returns the way of an application, which begins at one gateway.
func (n *Network) core(first endpoint) enroll.Core {
	return func(ctx context.Context, config *tls.Config, app enroll.Application) (*enroll.Grant, error) {
		app.CanAppeal = true
		return n.apply(ctx, first, config, app)
	}
}

// openEnrolled opens a tunnel with the edge's certificate, which it renews if the gateway asks for that.
func (n *Network) openEnrolled(ctx context.Context, g endpoint, target string, query url.Values) (conn net.Conn, err error) {
	var credential *enroll.Credential
	for range 2 {
		if credential, err = n.enrollment.member.Credential(ctx, n.core(g), n.enrollment.token, credential); err != nil {
			break
		}
		g.tls = n.enrollment.configOf(credential, g)
		conn, err = n.openTunnel(ctx, g, target, query)
		if err != nil && prelogin.IsTLSFault(err) {
			g.tls.ClientSessionCache.(*lastSession).Store(nil)
		}
		n.showCertificate(ctx, g, credential, err)
		n.enrollment.member.Observe(ctx, credential, err)
		if enroll.ReasonOf(err) != enroll.RenewalDue {
			break
		}
	}
	if isRefusal(err) {
		err = link.Refusal(err)
	}
	return conn, err
}

func (e *enrollment) configOf(c *enroll.Credential, g endpoint) *tls.Config {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.credential != c { // a resumed session would keep the old certificate
		e.credential, e.configs = c, map[string]*tls.Config{}
	}
	if e.configs[g.Address] == nil {
		e.configs[g.Address] = c.TLS.Clone()
		e.configs[g.Address].ClientSessionCache = new(lastSession)
	}
	return e.configs[g.Address]
}

// A lastSession is the tls.ClientSessionCache for one gateway. crypto/tls deletes a session after any failed handshake.
// This cache keeps it, or an edge that a busy gateway has turned away would return with a full handshake.
type lastSession struct {
	atomic.Pointer[tls.ClientSessionState]
}

func (l *lastSession) Get(string) (*tls.ClientSessionState, bool) {
	session := l.Load()
	return session, session != nil
}

func (l *lastSession) Put(_ string, session *tls.ClientSessionState) {
	if session != nil {
		l.Store(session)
	}
}

// apply takes an application to the first gateway that completes a handshake.
func (n *Network) apply(ctx context.Context, first endpoint, config *tls.Config, app enroll.Application) (*enroll.Grant, error) {
	start := slices.IndexFunc(n.gateways, func(g endpoint) bool { return g.Address == first.Address }) + int(n.enrollment.next.Load())
	conn, i, err := dialFirst(ctx, len(n.gateways), start, minStagger, func(ctx context.Context, i int) (net.Conn, error) {
		conn, err := n.gateways[i].dialTLS(ctx, n.Network, config)
		if err != nil {
			return nil, fmt.Errorf("gateway %s: %w", n.gateways[i], explainHandshake(err))
		}
		return conn, nil
	})
	if err != nil {
		return nil, err
	}
	socket := conn.(*tls.Conn).NetConn() // closing that one never blocks
	defer func() { _ = socket.Close() }()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	grant, err := n.gateways[i].post(ctx, conn, app)
	if err != nil && !isRefusal(err) {
		n.enrollment.next.Add(1)
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return nil, fmt.Errorf("gateway %s has issued no certificate: %w", n.gateways[i], err)
	}
	n.enrollment.next.Store(0) // the gateway that asks for the next renewal may be the only one with its authority
	return grant, err
}

func (g endpoint) dialTLS(ctx context.Context, network sockets.Network, config *tls.Config) (net.Conn, error) {
	socket, err := network.Dial(ctx, g.Address)
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	config.ServerName, _, _ = net.SplitHostPort(g.Address) // for proxies that route by it
	conn := tls.Client(wsstream.LimitHandshake(socket), config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = socket.Close()
		return nil, err
	}
	return conn, nil
}

func (g endpoint) post(ctx context.Context, conn net.Conn, app enroll.Application) (*enroll.Grant, error) {
	body, err := json.Marshal(app)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.Replace(g.withQuery(nil), "wss", "https", 1), bytes.NewReader(body))
	if err == nil {
		err = req.Write(conn)
	}
	if err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, explain(resp)
	}
	grant := new(enroll.Grant)
	return grant, json.NewDecoder(io.LimitReader(resp.Body, maxApplication)).Decode(grant)
}

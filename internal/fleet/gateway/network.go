package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/net/wsstream"
	"github.com/sluicemq/sluice/internal/observe/version"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/sockets"
)

// minStagger is the least time that a gateway gets before the next one is tried as well.
const minStagger = 500 * time.Millisecond

// A Network is the edge's side: it opens each connection as a tunnel. It is safe for concurrent use.
type Network struct {
	sockets.Network // reaches the gateways

	gateways   []endpoint
	enrollment *enrollment  // nil for an edge that signs its requests
	preferred  atomic.Int64 // index of the gateway that last opened a tunnel to a broker
	handshake  atomic.Int64 // duration of the last successful handshake
}

// An endpoint is one gateway.
type endpoint struct {
	URL
	tls *tls.Config
}

// NewNetwork returns a Network that reaches at least one gateway through below, which may be nil for the
// operating system's. A nil config verifies certificates with the system's roots.
func NewNetwork(below sockets.Network, urls []URL, config *tls.Config) *Network {
	n := &Network{Network: sockets.OrSystem(below)}
	for _, u := range urls {
		// Each gateway has its own session cache, because two of them may have one host name.
		n.gateways = append(n.gateways, endpoint{u, link.Resuming(cmp.Or(config, &tls.Config{MinVersion: tls.VersionTLS12}))})
	}
	n.preferred.Store(rand.Int64N(int64(len(urls)))) // spreads a fleet over the gateways
	return n
}

// Dial opens a tunnel to a broker, through any gateway that reaches it. The address of a gateway leads to a name
// server behind that gateway, so a client chooses among gateways as it does among name servers.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	if i := slices.IndexFunc(n.gateways, func(g endpoint) bool { return g.Address == address }); i >= 0 {
		return n.open(ctx, n.gateways[i], anyNameServer)
	}
	stagger := max(minStagger, 2*time.Duration(n.handshake.Load()))
	if deadline, ok := ctx.Deadline(); ok {
		stagger = min(stagger, time.Until(deadline)/time.Duration(len(n.gateways)+1))
	}
	conn, i, err := dialFirst(ctx, len(n.gateways), int(n.preferred.Load()), stagger, func(ctx context.Context, i int) (net.Conn, error) {
		return n.open(ctx, n.gateways[i], address)
	})
	if err == nil {
		n.preferred.Store(int64(i))
	}
	return conn, err
}

func (n *Network) open(ctx context.Context, g endpoint, target string) (net.Conn, error) {
	if n.enrollment != nil {
		return n.openOrAppeal(ctx, g, target)
	}
	return n.openTunnel(ctx, g, target, url.Values{})
}

func (n *Network) openTunnel(ctx context.Context, g endpoint, target string, query url.Values) (net.Conn, error) {
	query.Set(targetParameter, target)
	began := time.Now()
	socket, err := n.Network.Dial(ctx, g.Address)
	if err != nil {
		return nil, fmt.Errorf("gateway %s: %w", g, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	ws, err := g.upgrade(socket, query)
	if !stop() {
		err = fmt.Errorf("no response to the handshake: %w", context.Cause(ctx))
	}
	if err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("gateway %s: %w", g, err)
	}
	n.handshake.Store(int64(time.Since(began)))
	return newEdgeConn(ws, socket), nil
}

// dialFirst races n candidates, beginning at start.
func dialFirst(ctx context.Context, n, start int, stagger time.Duration, dial func(context.Context, int) (net.Conn, error)) (net.Conn, int, error) {
	conn, i, err := link.Race(ctx, n, func(int) time.Duration { return stagger }, func(ctx context.Context, i int) (net.Conn, error) { return dial(ctx, (start+i)%n) })
	return conn, (start + i) % n, err
}

// upgrade performs the handshakes of TLS and WebSocket. Closing the socket interrupts it.
func (g endpoint) upgrade(socket net.Conn, query url.Values) (*websocket.Conn, error) {
	dialer := websocket.Dialer{
		TLSClientConfig: g.tls, Subprotocols: []string{subprotocol, firstSubprotocol},
		ReadBufferSize: socketBuffer, WriteBufferSize: edgeWriteBuffer + blockPrefixes, WriteBufferPool: &edgeWriteBuffers,
	}
	ws, response, err := wsstream.Upgrade(&pausingSocket{Conn: socket}, dialer, g.withQuery(query)) //nolint:bodyclose // it is in memory
	switch {
	case errors.Is(err, websocket.ErrBadHandshake):
		return nil, explain(response)
	case err != nil:
		return nil, explainHandshake(err)
	case ws.Subprotocol() == firstSubprotocol:
		return nil, fmt.Errorf("it runs a release before %s; upgrade the core", version.OldestPeer)
	case ws.Subprotocol() != subprotocol:
		return nil, errors.New("the server speaks WebSocket, but is not a Sluice gateway")
	}
	return ws, nil
}

// explainHandshake adds the likely remedy to the error of a handshake that got no response.
func explainHandshake(err error) error {
	if _, plainText := errors.AsType[tls.RecordHeaderError](err); plainText {
		return fmt.Errorf("the port does not speak TLS; set gateway.tls there, or check the port: %w", err)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("the server ends the handshake; check that the port is gateway.listen, not a name server's: %w", err)
	}
	return err
}

// explain returns the cause of a rejected handshake.
func explain(r *http.Response) error {
	if cause := r.Header.Get(errorHeader); cause != "" {
		if refusal := enroll.ParseRefusal(fmt.Sprintf("%.500s", cause)); refusal != nil && r.StatusCode == reasons[refused].status {
			refusal.Listed = r.Header.Get(errcode.ReasonHeader) == string(errcode.HostListed)
			return refusal
		}
		return fmt.Errorf("%.500s", cause)
	}
	if r.StatusCode == http.StatusUnauthorized || r.StatusCode == http.StatusForbidden {
		return link.Refusal(fmt.Errorf("the server responds %d %s: allow this edge at the reverse proxy", r.StatusCode, http.StatusText(r.StatusCode)))
	}
	advice := "it is not a Sluice gateway, or does not pass on WebSocket requests"
	switch code := r.StatusCode; {
	case code == http.StatusNotFound:
		advice = "check the URL's path, and the reverse proxy's route to the gateway"
	case code == http.StatusBadRequest:
		advice = "check whether the port needs wss:// or a client certificate"
	case code >= http.StatusBadGateway && code <= http.StatusGatewayTimeout:
		advice = "the reverse proxy cannot reach the gateway"
	case r.Header.Get("Location") != "":
		advice = fmt.Sprintf("it redirects to %.200q; correct the URL", r.Header.Get("Location"))
	}
	return fmt.Errorf("the server responds %d %s: %s", r.StatusCode, http.StatusText(r.StatusCode), advice)
}

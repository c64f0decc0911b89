package mqtt

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/gorilla/websocket"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/net/wsstream"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/upstream/forward"
)

const (
	// Some servers reject MQTT 5 by closing the connection or by silence, as a broken link does. That is believed after
	// silentRounds rounds in a row in which 3.1.1 was accepted and 5 was not, and for one connection of at most silentLifetime.
	silentRounds   = 3
	silentLifetime = time.Hour
	// connectIntervalAWS is the least time that AWS IoT allows between two CONNECTs of a client id.
	connectIntervalAWS = time.Second
)

// errNoConnack marks a connection that the peer has closed in place of a response to CONNECT.
var errNoConnack = errors.New("the server closes the connection without a CONNACK; check whether the port needs TLS or WebSocket")

// A server is one entry of the URL. Its flags are guarded by Driver.dialing.
type server struct {
	link.Server
	tls *tls.Config // nil without TLS

	accepted5 bool // it has accepted MQTT 5, so a missing CONNACK is no rejection of that
	silences  int  // rounds; see silentRounds
}

func newServer(s link.Server, given *tls.Config) *server {
	config := link.ClientTLS(given, s)
	// AWS IoT serves HTTP on port 443 unless ALPN names one of these.
	if config != nil && config.NextProtos == nil && !s.WebSocket && strings.HasSuffix(s.Address, ":443") && isAWS(s.Address) {
		config = config.Clone()
		if config.NextProtos = []string{"mqtt"}; len(config.Certificates) > 0 || config.GetClientCertificate != nil {
			config.NextProtos = []string{"x-amzn-mqtt-ca"}
		}
	}
	return &server{Server: s, tls: config}
}

// pathWithoutQuery leaves out the query, which may hold a credential.
func (s *server) pathWithoutQuery() string {
	path, _, _ := strings.Cut(s.Path, "?")
	return path
}

// dialAny opens the first connection, at the first server that accepts it.
func (d *Driver) dialAny(ctx context.Context, first int) (*connection, error) {
	var failures error
	for i := range d.servers {
		s := d.servers[(first+i)%len(d.servers)]
		c, err := d.negotiate(ctx, s)
		if err == nil {
			d.link.Accepted(s.Address)
			return c, nil
		}
		if refused, ok := errors.AsType[*connectError](err); ok && refused.lasting() || link.IsCertificateError(err) {
			d.link.Rejected(s.Address, err)
		}
		if err = fmt.Errorf("cannot connect to %s: %w", s.Address, err); failures != nil {
			err = fmt.Errorf("%w; %w", failures, err)
		}
		failures = err
	}
	return nil, failures
}

// negotiate connects with the configured version. With auto, each connection tries MQTT 5 first.
func (d *Driver) negotiate(ctx context.Context, s *server) (*connection, error) {
	if d.version != 0 {
		return d.dial(ctx, s, d.version, 0)
	}
	for {
		c, err := d.dial(ctx, s, mqtt5, 0)
		if refused, ok := errors.AsType[*connectError](err); ok && refused.wants311 {
			return d.dial(ctx, s, mqtt311, 0)
		}
		silent := errors.Is(err, errNoConnack) || errors.Is(err, forward.ErrUnanswered)
		s.accepted5 = s.accepted5 || err == nil
		if s.accepted5 || !silent {
			return c, err
		}
		if c, err = d.dial(ctx, s, mqtt311, 0); err != nil {
			if s.silences < silentRounds {
				s.silences = 0
			}
			return nil, err
		}
		s.silences++
		if s.silences >= silentRounds {
			c.lifetime = silentLifetime
			return c, nil
		}
		c.close(errReset)
	}
}

// dial returns a connection that the server has accepted. It does not run yet.
func (d *Driver) dial(ctx context.Context, s *server, v version, index int) (*connection, error) {
	if isAWS(s.Address) && !wake.Sleep(ctx, time.Until(d.dialed[index].Add(connectIntervalAWS))) {
		return nil, context.Cause(ctx)
	}
	meter := d.meters[index]
	connecting, cancel := context.WithTimeout(ctx, d.o.Timeout)
	defer cancel()
	conn, err := d.link.Connect(connecting, s.Address, s.tls, meter)
	if err != nil {
		return nil, err
	}
	c := newConnection(s, index, conn, meter, d.o.Timeout)
	defer context.AfterFunc(ctx, func() { c.close(context.Cause(ctx)) })()
	meter.Begin(0)
	defer meter.End(0)
	defer func() { d.dialed[index] = time.Now() }()
	if err := d.handshake(c, conn, v); err != nil {
		c.close(err)
		return nil, c.failure()
	}
	return c, nil
}

func (d *Driver) handshake(c *connection, conn net.Conn, v version) (err error) {
	if c.stream = conn; c.server.WebSocket {
		if c.stream, err = upgrade(conn, c.server); err != nil {
			return err
		}
		c.meter.Answered()
	}
	c.in = bufio.NewReader(progressReader{c})
	asked := login{version: v, clientID: d.clientID(c.index), user: d.o.User, password: *d.password.Load()}
	if c.index == 0 {
		asked.subscribes, asked.statusTopic = d.wantsSession(), d.withEdge(d.o.StatusTopic)
		asked.persistent = asked.subscribes || d.keepsRetained() && !d.endsSession
	}
	var body []byte
	_, err = c.stream.Write(asked.encode())
	if err == nil {
		body, err = readConnack(c.in)
	}
	if forward.ClosedByPeer(err) {
		return errNoConnack
	} else if err != nil {
		return err
	}
	qos := byte(d.o.QoS)
	if isAWS(c.server.Address) { // it does not respond to QoS 2
		qos = 1
	}
	c.limits, err = decodeConnack(&asked, body, qos)
	if isAWS(c.server.Address) {
		c.window, c.maxQoS = min(c.window, windowAWS), 1
	}
	if err != nil || c.index > 0 {
		return err
	}
	if c.persistent && c.qos == 2 {
		c.maxID, c.window = idsQoS2, min(c.window, idsQoS2)
	}
	state := d.state.Load()
	intact := state.resume(c.persistent && c.sessionPresent, d.keepsRetained())
	if asked.subscribes {
		c.session = newSession(d, c, state, intact)
	}
	return nil
}

// restartSession replaces a connection that does not run yet by one with a new session. 3.1.1 needs a clean one between them.
func (d *Driver) restartSession(ctx context.Context, old *connection) (*connection, error) {
	old.close(errReset)
	d.endsSession = true
	clean, err := d.dial(ctx, old.server, old.version, 0)
	d.endsSession = false
	if err != nil {
		return nil, err
	}
	clean.close(errReset)
	return d.negotiate(ctx, old.server)
}

func isAWS(address string) bool { return strings.Contains(address, ".amazonaws.com") }

func (d *Driver) clientID(index int) string {
	if d.o.ClientID != "" {
		return d.o.ClientID
	}
	id := strings.TrimSuffix("sluice-"+d.Ledger().Edge()+"-"+d.o.Name, "-")
	if index > 0 {
		id += "." + strconv.Itoa(index+1)
	}
	return id
}

// upgrade performs the handshake of WebSocket on a connection that already has its TLS.
func upgrade(conn net.Conn, s *server) (io.ReadWriter, error) {
	host := s.Address
	if s.tls != nil { // the scheme below would make the default port a part of the Host header
		host = strings.TrimSuffix(host, ":443")
	}
	dialer := websocket.Dialer{Subprotocols: []string{"mqtt"}, WriteBufferSize: 16 << 10}
	ws, response, err := wsstream.Upgrade(conn, dialer, "ws://"+host+s.Path) //nolint:bodyclose // it is in memory
	switch {
	case errors.Is(err, websocket.ErrBadHandshake):
		status := fmt.Sprintf("%d %s", response.StatusCode, http.StatusText(response.StatusCode))
		if response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden {
			return nil, &connectError{reason: reason{code: codeNotAuthorized, text: "HTTP status " + status}}
		}
		return nil, fmt.Errorf("the response to the WebSocket handshake is %s; check the URL's path, which is often /mqtt", status)
	case link.IsCertificateError(err):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("the WebSocket handshake fails: %s", redact.Quote(serverText(err.Error())))
	}
	return &wsstream.Stream{WS: ws}, nil
}

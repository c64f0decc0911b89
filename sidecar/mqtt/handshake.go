package mqtt

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/net/fdlimit"
	"github.com/sluicemq/sluice/internal/net/prelogin"
	"github.com/sluicemq/sluice/internal/net/throttle"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	maxClientID = 256 // bytes
	// neverExpires is the Session Expiry Interval without a limit. As seconds it is 136 years, which a Duration holds twice.
	neverExpires = math.MaxUint32
	// formerExpiry is what earlier releases granted and saved by default, also for a client that asked for more.
	formerExpiry = 72 * time.Hour
)

var (
	errNotMQTT = errors.New("not MQTT")
	errTLS     = errors.New("TLS handshake failed")
)

// accept starts to serve a socket, and returns at once.
func (d *Door) accept(socket net.Conn) {
	c := newConnection(d, socket)
	if !fdlimit.AdmitsClient(socket) || !d.connections.add(c, d.o.MaxConnections) {
		err := fmt.Errorf("%d connections are open, or the limit of %d file descriptors is near", d.o.MaxConnections, fdlimit.Limit())
		c.logRejection("max_connections", "", health.OverLimit("max_connections", err))
		_ = socket.Close()
		return
	}
	if secure, ok := c.conn.(*tls.Conn); ok {
		if err := secure.Handshake(); err != nil {
			c.fail(fmt.Errorf("%w: %w", errTLS, err))
			return
		}
	}
	c.idle()
}

// handshake reads CONNECT and responds to it.
func (c *connection) handshake(in *input) error {
	if err := checkFirstByte(in); err != nil {
		return err
	}
	h, err := readHeader(in.Reader, c.version)
	if err != nil {
		return err
	}
	body, lease, err := c.readControl(in, h)
	defer lease.Release()
	if err != nil {
		return err
	}
	r, err := decodeConnect(body)
	if r.version == 0 {
		return fmt.Errorf("%w: %w", errNotMQTT, err)
	}
	c.configure(&r)
	if err == nil {
		err = c.admit(&r)
	}
	if err == nil {
		err = c.open(&r)
	}
	if err != nil {
		why, _ := reasonFor(err)
		_ = c.write(c.connack(why.code, false, c.explain(why)))
		return health.OverLimit(health.LimitOf(err), rejectedClient{r.ClientID, why})
	}
	return nil
}

// checkFirstByte names the protocol of a peer that does not begin with CONNECT.
func checkFirstByte(in *input) error {
	const tlsHandshake = 0x16
	first, err := in.Peek(1)
	switch {
	case err != nil || first[0] == packets.CONNECT<<4:
		return err
	case first[0] == tlsHandshake:
		return fmt.Errorf("%w: the client uses TLS, and the listener has no certificate", errNotMQTT)
	case first[0] == 'G':
		return fmt.Errorf("%w: the client seems to use HTTP or WebSocket", errNotMQTT)
	}
	return fmt.Errorf("%w: the first byte is %#02x, want CONNECT", errNotMQTT, first[0])
}

func (c *connection) configure(r *connectRequest) {
	p := r.Properties
	c.dialect = dialect{version: r.version, terse: isZero(p.RequestProblemInfo), maxPacket: valueOf(p.MaximumPacketSize)}
	c.client.User, c.client.Password = r.Username, string(r.Password)
	c.bridge, c.keepAlive = r.bridge, time.Duration(r.KeepAlive)*1500*time.Millisecond
	c.window = min(cmp.Or(int(valueOf(p.ReceiveMaximum)), maxInFlight), maxInFlight)
	if c.version == mqtt5 {
		c.expiry = c.door.grantedExpiry(valueOf(p.SessionExpiryInterval))
	} else if !r.CleanStart {
		c.expiry = c.door.grantedExpiry(neverExpires)
	}
}

// grantedExpiry returns the expiry of a session whose client asks for some seconds. It is never exactly formerExpiry.
func (d *Door) grantedExpiry(seconds uint32) time.Duration {
	expiry := min(time.Duration(seconds)*time.Second, d.o.SessionExpiry)
	if expiry == formerExpiry {
		expiry++
	}
	return expiry
}

// admit returns why the client may not connect, or nil.
func (c *connection) admit(r *connectRequest) error {
	o := &c.door.o
	switch {
	case len(r.ClientID) > maxClientID:
		return health.OverLimit("client ids", reasonf(codeBadClientID, "the client id has more than %d bytes", maxClientID))
	case !mqttprops.Plain(r.ClientID):
		return reason{codeBadClientID, "the client id has control characters or noncharacters"}
	case r.ClientID == "" && !r.CleanStart && c.version != mqtt5:
		return reason{codeBadClientID, "a persistent session needs a client id"}
	case r.Properties.AuthMethod != "":
		return reason{codeBadAuthMethod, "enhanced authentication is not supported"}
	}
	newcomer := c.client // later checks of the connection's rights must not wait
	newcomer.Tries = throttle.NewClient(c.reading, c.client.Addr.Addr())
	if err := o.Ingest.Authenticate(newcomer); err != nil {
		why, _ := reasonFor(err)
		if why.code == codeBusy {
			return reason{codeUnavailable, why.text}
		}
		return reason{codeBadCredentials, why.text}
	}
	if o.Suspended != nil {
		if err := o.Suspended(); err != nil {
			return reason{codeUnavailable, err.Error()}
		}
	}
	if r.WillFlag {
		var err error
		if c.will, err = c.door.newWill(r, c.client); err != nil {
			why, _ := reasonFor(err)
			return health.OverLimit(health.LimitOf(err), reasonf(why.code, "will for %q: %s", clip(r.WillTopic), why.text))
		}
	}
	return nil
}

// open gives the connection its session, and sends CONNACK.
func (c *connection) open(r *connectRequest) error {
	granted := &packets.Properties{
		ReceiveMaximum: new(uint16(receiveMaximum)), TopicAliasMaximum: new(uint16(maxAliases)), MaximumPacketSize: new(uint32(c.door.o.MaxPacket)),
	}
	if seconds := int64(c.expiry / time.Second); seconds < int64(valueOf(r.Properties.SessionExpiryInterval)) {
		granted.SessionExpiryInterval = new(uint32(seconds))
	}
	if r.ClientID == "" {
		r.ClientID = "auto-" + rand.Text()[:18]
		granted.AssignedClientID = r.ClientID
	}
	s, present, err := c.door.join(c, r.ClientID, r.CleanStart)
	if err != nil {
		return err
	}
	c.session = s
	if s.outbox.attach(c); present {
		c.dropUnreadable()
	}
	_ = c.write(c.connack(codeSuccess, present, granted))
	c.door.groups.serve(s)
	s.outbox.setPaused(false)
	return nil
}

// A rejectedClient is the error of a handshake that got as far as the client id.
type rejectedClient struct {
	id string
	reason
}

func (r rejectedClient) Unwrap() error { return r.reason }

// fail ends a connection whose reader has stopped with err.
func (c *connection) fail(err error) {
	if c.session == nil {
		c.reportRejection(cmp.Or(context.Cause(c.reading), err))
	}
	c.finish(err)
}

// reportRejection logs why a connection ends before it is accepted.
func (c *connection) reportRejection(err error) {
	if r, ok := errors.AsType[rejectedClient](err); ok {
		c.logRejection(rejectionCause(r.code), r.id, err)
		return
	}
	r, told := errors.AsType[reason](err)
	switch {
	case r == errShuttingDown || errors.Is(err, io.EOF): // such as a port check
		c.door.log.Debug("MQTT connection ended before CONNECT", "from", c.conn.RemoteAddr(), "err", err)
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.logRejection("timeout", "", fmt.Errorf("no CONNECT within %s: %w", connectTimeout, err))
	case errors.Is(err, errTLS):
		c.logRejection("tls", "", err)
	case errors.Is(err, errNotMQTT):
		c.logRejection("not-mqtt", "", err)
	case told:
		c.logRejection(rejectionCause(r.code), "", err)
	default:
		c.logRejection("incomplete", "", fmt.Errorf("cannot read CONNECT: %w", err))
	}
}

func rejectionCause(code reasonCode) string {
	switch code {
	case codeUnsupportedVersion:
		return "version"
	case codeBadClientID:
		return "client-id"
	case codeBadCredentials, codeBadAuthMethod:
		return "credentials"
	case codeUnavailable:
		return "unavailable"
	case codeMalformed, codeProtocolError, codeTooLarge:
		return "malformed"
	}
	return "will"
}

func (c *connection) logRejection(cause, id string, err error) {
	c.door.rejectedConnections.Add(1)
	if cause == "tls" && prelogin.IsTLSFault(err) || cause == "not-mqtt" {
		err = reason{codeProtocolError, err.Error()}
	}
	c.door.record(ingest.Attempt{Client: c.client, Name: id, Form: cause}, err)
	c.door.warnOf("MQTT connection rejected", cause, "from", c.conn.RemoteAddr(), "client", clip(id), "user", clip(c.client.User), "err", err)
}

package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// A Server is one entry of an upstream's url.
type Server struct {
	Address   string // host:port
	TLS       bool
	WebSocket bool
	Path      string // with the query; only for a WebSocket
}

// Host returns the server's name or IP address.
func (s Server) Host() string {
	host, _, _ := net.SplitHostPort(s.Address)
	return host
}

// Hosts returns the value for Options.Hosts.
func Hosts(servers []Server) (hosts []string) {
	for _, s := range servers {
		hosts = append(hosts, s.Host())
	}
	return hosts
}

// A Protocol says how the servers of one kind of upstream are written.
type Protocol struct {
	Example string
	schemes map[string]scheme // "" is for host:port alone
}

type scheme struct {
	port           string
	tls, webSocket bool
}

// The protocols. Their schemes include those that other clients and the clouds' consoles show.
var (
	Kafka = Protocol{"kafka://127.0.0.1:9092", map[string]scheme{
		"": {port: "9092"}, "kafka": {port: "9092"}, "plaintext": {port: "9092"}, "sasl_plaintext": {port: "9092"},
		"tls": {port: "9093", tls: true}, "ssl": {port: "9093", tls: true}, "sasl_ssl": {port: "9093", tls: true},
	}}
	MQTT = Protocol{"mqtt://127.0.0.1:1883", map[string]scheme{
		"mqtt": {port: "1883"}, "tcp": {port: "1883"},
		"mqtts": {port: "8883", tls: true}, "tls": {port: "8883", tls: true}, "ssl": {port: "8883", tls: true},
		"ws": {port: "80", webSocket: true}, "wss": {port: "443", tls: true, webSocket: true},
	}}
)

// ParseServers reads URLs that are separated by commas. Its errors show no password.
func (p Protocol) ParseServers(list string) (servers []Server, err error) {
	if strings.Contains(list, "@") {
		return nil, errors.New("a URL must not contain credentials; set user and password")
	}
	for text := range strings.SplitSeq(list, ",") {
		s, err := p.parseServer(strings.TrimSpace(text))
		if err != nil {
			return nil, fmt.Errorf("%q is not a URL such as %s: %w", MaskResource(text), p.Example, err)
		}
		if servers = append(servers, s); s.TLS != servers[0].TLS {
			return nil, errors.New("either all URLs must use TLS, or none")
		}
	}
	return servers, nil
}

func (p Protocol) parseServer(text string) (Server, error) {
	name, rest, found := strings.Cut(text, "://")
	if !found {
		name, rest = "", text
	}
	s, known := p.schemes[strings.ToLower(name)]
	if !known {
		return Server{}, fmt.Errorf("the schemes are %s", strings.TrimPrefix(strings.Join(slices.Sorted(maps.Keys(p.schemes)), ", "), ", "))
	}
	u, err := url.Parse("//" + rest)
	if err != nil || u.Hostname() == "" || strings.Contains(u.Hostname(), ":") && !strings.HasPrefix(u.Host, "[") {
		return Server{}, errors.New("want a host and an optional port")
	}
	port := cmp.Or(u.Port(), s.port)
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return Server{}, errors.New("a port is from 1 to 65535")
	}
	server := Server{Address: net.JoinHostPort(u.Hostname(), port), TLS: s.tls, WebSocket: s.webSocket}
	if path := u.RequestURI(); s.webSocket {
		server.Path = path
	} else if path != "/" {
		return Server{}, errors.New("nothing may follow the port")
	}
	return server, nil
}

// Connect dials host:port, gives the connection to a Meter, and then does the TLS handshake unless config is nil.
// With TLS 1.3 a server rejects a client certificate later, so the caller checks its first read with IsCertificateError.
func (l *Link) Connect(ctx context.Context, address string, config *tls.Config, m *Meter) (net.Conn, error) {
	c, err := l.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if c = m.Wrap(c); config == nil {
		return c, nil
	}
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName = Server{Address: address}.Host()
	}
	encrypted := tls.Client(c, config)
	if err := encrypted.HandshakeContext(ctx); err != nil {
		_ = c.Close()
		if err = fmt.Errorf("TLS handshake with %s: %w", address, err); IsCertificateError(err) {
			l.Rejected(address, err)
		}
		return nil, err
	}
	return encrypted, nil
}

// ClientTLS returns the configuration for Connect: the given one, or the default if only the server's URL asks for TLS.
func ClientTLS(given *tls.Config, s Server) *tls.Config {
	if given == nil && s.TLS {
		given = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	return Resuming(given)
}

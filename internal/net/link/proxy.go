package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"strings"
	"syscall"

	"golang.org/x/net/http/httpproxy"

	"github.com/sluicemq/sluice/sockets"
)

// proxyPorts has the default port of each supported scheme.
var proxyPorts = map[string]string{"http": "80", "https": "443", "socks5": "1080", "socks5h": "1080"}

// A proxy is the one that the environment names.
type proxy struct {
	variable string
	err      error // the variable is malformed
	scheme   string
	address  string
	user     *url.Userinfo
	tls      *tls.Config // nil unless the scheme is https
	selects  func(*url.URL) (*url.URL, error)
}

// proxyFrom returns nil if the environment names no proxy.
// The proxy applies to every kind of upstream, with or without TLS. HTTP_PROXY has no effect.
func proxyFrom(getenv func(string) string) *proxy {
	for _, variable := range [...]string{"https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"} {
		if value := strings.TrimSpace(getenv(variable)); value != "" {
			// The library only matches the exceptions. It would ignore a malformed URL.
			exceptions := httpproxy.Config{HTTPSProxy: "proxy", NoProxy: cmp.Or(getenv("no_proxy"), getenv("NO_PROXY"))}
			p := &proxy{variable: variable, selects: exceptions.ProxyFunc()}
			p.err = p.parse(value)
			return p
		}
	}
	return nil
}

// parse reads a proxy's URL. Its errors quote nothing, because any part of a malformed URL may be the password.
func (p *proxy) parse(value string) error {
	if !strings.Contains(value, "://") {
		value = "http://" + value
	}
	u, err := url.Parse(value)
	if err != nil || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || strings.ContainsAny(value, "?#") {
		return fmt.Errorf("cannot use %s: want scheme://[user:password@]host[:port], with special characters percent-encoded", p.variable)
	}
	if proxyPorts[u.Scheme] == "" {
		return fmt.Errorf("cannot use %s: the scheme must be http, https, socks5 or socks5h", p.variable)
	}
	p.scheme, p.user, p.address = u.Scheme, u.User, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), proxyPorts[u.Scheme]))
	if u.Scheme == "https" {
		p.tls = Resuming(&tls.Config{ServerName: u.Hostname(), MinVersion: tls.VersionTLS12})
	}
	return nil
}

// appliesTo reports whether connections to address pass the proxy, which may be nil.
// Names are not resolved for NO_PROXY, so an exception for a name server does not cover the addresses that its brokers advertise.
func (p *proxy) appliesTo(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if _, unix := sockets.UnixPath(address); p == nil || unix || err != nil || namesThisHost(host) {
		return false
	}
	selected, _ := p.selects(&url.URL{Scheme: "https", Host: address}) // fails only for http
	return selected != nil && !isInterfaceAddress(host)
}

// A refusal is a proxy's response that only other credentials or rules can change.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// Refusal marks the error of a tunnel as such a response, so that Dial backs off as after a rejected login.
func Refusal(err error) error { return refusal{err} }

// dialProxy connects to address through the proxy, which resolves its name.
func (l *Link) dialProxy(ctx context.Context, address, server string) (net.Conn, error) {
	p := l.proxy
	if p.err != nil {
		return nil, p.err
	}
	socket, err := l.dialDirect(ctx, p.address, server)
	if err != nil {
		return nil, fmt.Errorf("cannot reach the proxy %s of %s: %w", p.address, p.variable, err)
	}
	t := &proxiedConn{Conn: socket, socket: socket}
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	err = p.open(t, address)
	if !stop() {
		err = fmt.Errorf("no response; check that it speaks %s: %w", p.scheme, ctx.Err())
	}
	if err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("cannot connect to %s through the proxy %s of %s: %w", address, p.address, p.variable, err)
	}
	l.locate(address, behindProxy)
	return t, nil
}

// open asks the proxy to connect t to address.
func (p *proxy) open(t *proxiedConn, address string) (err error) {
	if strings.HasPrefix(p.scheme, "socks") {
		return openSOCKS(t.socket, address, p.user)
	}
	if p.tls != nil {
		t.Conn = tls.Client(t.socket, p.tls)
	}
	t.early, err = openHTTP(t.Conn, address, p.user)
	return err
}

// A proxiedConn is a connection through a proxy.
type proxiedConn struct {
	net.Conn // socket, or TLS on it
	socket   *conn
	early    []byte // what the server has sent together with the proxy's response
}

func (t *proxiedConn) Read(p []byte) (int, error) {
	if len(t.early) == 0 {
		return t.Conn.Read(p)
	}
	n := copy(p, t.early)
	t.early = t.early[n:]
	return n, nil
}

// Close sends no TLS alert, which could block.
func (t *proxiedConn) Close() error { return t.socket.Close() }

// SyscallConn implements syscall.Conn.
func (t *proxiedConn) SyscallConn() (syscall.RawConn, error) { return t.socket.SyscallConn() }

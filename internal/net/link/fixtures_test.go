package link

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memnet"
)

// A world is an in-memory network with a DNS server. Addresses without a host drop all packets.
type world struct {
	t    *testing.T
	site *memnet.Site
	edge *memnet.Host

	mu    sync.Mutex
	hosts map[netip.Addr]*memnet.Host
	dns   func(ctx context.Context, host string) ([]netip.Addr, error)
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, site: memnet.NewSite(0), hosts: map[netip.Addr]*memnet.Host{}}
	w.edge = w.site.Boot(netip.MustParseAddr("10.9.9.9"))
	w.answer()
	return w
}

// answer makes every name resolve to ips.
func (w *world) answer(ips ...string) {
	w.setDNS(func(_ context.Context, host string) (found []netip.Addr, err error) {
		for _, ip := range ips {
			found = append(found, netip.MustParseAddr(ip))
		}
		if found == nil {
			err = &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
		}
		return found, err
	})
}

func (w *world) setDNS(dns func(ctx context.Context, host string) ([]netip.Addr, error)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dns = dns
}

// link returns a Link with the world's DNS. env has variables as NAME=value.
func (w *world) link(hosts []string, env ...string) *Link {
	l := New(Options{Network: w.edge, Hosts: hosts})
	l.proxy = proxyFrom(environment(env))
	l.resolver = newResolver(func(ctx context.Context, host string) ([]netip.Addr, error) {
		w.mu.Lock()
		dns := w.dns
		w.mu.Unlock()
		return dns(ctx, host)
	}, l.charge)
	w.t.Cleanup(func() { l.Stop(errors.New("the test is over")); l.RetryNow() })
	return l
}

func environment(env []string) func(string) string {
	return func(name string) string {
		for _, entry := range env {
			if value, ok := strings.CutPrefix(entry, name+"="); ok {
				return value
			}
		}
		return ""
	}
}

// serve calls handle for each connection to address, and then closes it.
func (w *world) serve(address string, handle func(net.Conn)) {
	ip := netip.MustParseAddrPort(address).Addr()
	if w.hosts[ip] == nil {
		w.hosts[ip] = w.site.Boot(ip)
	}
	listener, err := w.hosts[ip].Listen(address)
	if err != nil {
		w.t.Fatal(err)
	}
	serveOn(w.t, listener, handle)
}

func serveOn(t *testing.T, listener net.Listener, handle func(net.Conn)) {
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			go func() {
				defer func() { _ = c.Close() }()
				handle(c)
			}()
		}
	}()
}

// greet is a server that speaks first, and then echoes.
func greet(c net.Conn) {
	_, _ = io.WriteString(c, "hello")
	_, _ = io.Copy(c, c)
}

// dial has the timeout of an upstream.
func dial(l *Link, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return l.Dial(ctx, address)
}

func hearGreeting(c net.Conn) error {
	_ = c.SetReadDeadline(time.Now().Add(10 * time.Second))
	defer func() { _ = c.SetReadDeadline(time.Time{}) }()
	text := make([]byte, len("hello"))
	if _, err := io.ReadFull(c, text); err != nil {
		return err
	}
	if string(text) != "hello" {
		return errors.New("the greeting is " + string(text))
	}
	return nil
}

// visit connects to a server that greets, and leaves.
func visit(l *Link, address string) error {
	c, err := dial(l, address)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	return hearGreeting(c)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

package link

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

func TestReachesTheLastOfManyAddresses(t *testing.T) {
	for dead, attempts := range map[int]int{6: 1, 60: 2} {
		fixture.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			var ips []string
			for i := range dead + 1 {
				ips = append(ips, fmt.Sprint("10.0.0.", i+1))
			}
			w.answer(ips...)
			w.serve(ips[dead]+":1", greet)
			l := w.link(nil)
			for range attempts - 1 {
				wantError(t, visit(l, "core:1"), "deadline")
			}
			must(t, visit(l, "core:1"))
			began := time.Now()
			if must(t, visit(l, "core:1")); time.Since(began) > 0 {
				t.Errorf("the next dial took %s; it must begin with the address that works", time.Since(began))
			}
		})
	}
}

func TestAddressThatAcceptsAndFailsMovesBack(t *testing.T) {
	for name, bad := range map[string]func(net.Conn){
		"closes":            func(net.Conn) {},
		"silent":            func(c net.Conn) { _, _ = io.Copy(io.Discard, c) },
		"speaks and closes": func(c net.Conn) { _, _ = io.WriteString(c, "503") },
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				w := newWorld(t)
				w.answer("10.0.0.1", "10.0.0.2")
				w.serve("10.0.0.1:1", bad)
				w.serve("10.0.0.2:1", greet)
				l := w.link(nil)
				wantError(t, visit(l, "core:1"), "")
				for range 3 { // the good address is far away, and the bad one near
					time.AfterFunc(time.Second, w.site.Block(netip.MustParseAddr("10.9.9.9"), netip.MustParseAddr("10.0.0.2")))
					must(t, visit(l, "core:1"))
				}
			})
		})
	}
}

func TestLastAddressesOutliveDNS(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		w.serve("10.0.0.1:1", greet)
		w.serve("10.0.0.2:2", greet)
		l := w.link(nil)
		silent := func(ctx context.Context, _ string) ([]netip.Addr, error) { <-ctx.Done(); return nil, ctx.Err() }
		w.setDNS(silent)
		wantError(t, visit(l, "core:1"), "no response from DNS")
		time.Sleep(lookupTimeout)

		w.answer("10.0.0.1")
		must(t, visit(l, "core:1"))
		w.setDNS(silent)
		began := time.Now()
		must(t, visit(l, "core:1"))
		if must(t, visit(l, "core:1")); time.Since(began) != lookupPatience {
			t.Errorf("two dials waited %s for DNS", time.Since(began))
		}
		time.Sleep(lookupTimeout)
		w.setDNS(func(context.Context, string) ([]netip.Addr, error) {
			return nil, &net.DNSError{Err: "server misbehaving"}
		})
		must(t, visit(l, "core:1"))

		w.answer("10.0.0.2")
		must(t, visit(l, "core:2"))
		w.answer()
		wantError(t, visit(l, "core:2"), "no such host")
	})
}

func TestInjectedNetworkGetsNamesAndNoProxy(t *testing.T) {
	t.Setenv("https_proxy", "http://proxy.invalid")
	network := memnet.New()
	listener, err := network.Listen("127.0.0.1:1")
	must(t, err)
	serveOn(t, listener, greet)
	l := New(Options{Network: network})
	must(t, visit(l, "localhost:1"))
	wantError(t, visit(l, "core:1"), "lookup core: no such host")
}

func TestAdvertisedLoopback(t *testing.T) {
	loopbacks := []string{"127.0.0.1:2", "127.0.1.1:2", "[::1]:2", "[::ffff:127.0.0.1]:2", "0.0.0.0:2", "[::]:2", ":2", "LocalHost.:2", "debian:2"}
	fixture.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		w.serve("10.0.0.1:1", greet)
		w.serve("127.0.0.1:1", greet)
		w.serve("127.0.0.1:2", greet)
		w.serve("10.0.0.8:3128", httpProxy(""))
		w.answer("127.0.0.1")
		direct, proxied := w.link([]string{"10.0.0.1"}), w.link([]string{"core"}, "HTTPS_PROXY=10.0.0.8:3128", "NO_PROXY=debian")
		must(t, visit(direct, "10.0.0.1:1"))
		must(t, visit(proxied, "core:1"))
		must(t, visit(proxied, "127.0.0.9:1")) // as core:1
		for _, address := range loopbacks {
			wantError(t, visit(direct, address), "broker.advertise")
			wantError(t, visit(proxied, address), "broker.advertise")
		}

		local := w.link([]string{"10.0.0.1", "core"})
		must(t, visit(local, "10.0.0.1:1"))
		must(t, visit(local, "core:1"))
		must(t, visit(local, "127.0.0.1:2"))
	})
}

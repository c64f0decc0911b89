package link

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// httpProxy leads core:1 to a server that greets. The greeting comes with the response.
func httpProxy(login string) func(net.Conn) {
	return func(c net.Conn) {
		request, err := http.ReadRequest(bufio.NewReader(c))
		switch {
		case err != nil:
		case login != "" && request.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte(login)):
			_, _ = fmt.Fprint(c, "HTTP/1.1 407 No\r\n\r\n")
		case request.Method != http.MethodConnect || request.RequestURI == "core:2":
			_, _ = fmt.Fprint(c, "HTTP/1.1 403 No\r\n\r\n")
		case request.RequestURI != "core:1":
			_, _ = fmt.Fprint(c, "HTTP/1.1 503 No\r\n\r\n")
		default:
			_, _ = fmt.Fprint(c, "HTTP/1.0 200 Connection established\r\nContent-Length: 3\r\n\r\nhello")
			_, _ = io.Copy(c, c)
		}
	}
}

// socksProxy is httpProxy for SOCKS 5.
func socksProxy(login string) func(net.Conn) {
	return func(c net.Conn) {
		take := func(n byte) []byte {
			b := make([]byte, n)
			_, _ = io.ReadFull(c, b)
			return b
		}
		if !bytes.Contains(take(take(2)[1]), []byte{2}) {
			_, _ = fmt.Fprint(c, "\x05\xff")
			return
		}
		_, _ = fmt.Fprint(c, "\x05\x02")
		if user := string(take(take(2)[1])); user+":"+string(take(take(1)[0])) != login {
			_, _ = fmt.Fprint(c, "\x01\x01")
			return
		}
		_, _ = fmt.Fprint(c, "\x01\x00")
		target := string(take(take(5)[4] + 2))
		if target == "core\x00\x02" {
			_, _ = fmt.Fprint(c, "\x05\x02\x00\x01\x00\x00\x00\x00\x00\x00")
			return
		}
		if target != "core\x00\x01" {
			_, _ = fmt.Fprint(c, "\x05\x05\x00\x01\x00\x00\x00\x00\x00\x00")
			return
		}
		_, _ = fmt.Fprint(c, "\x05\x00\x00\x01\x00\x00\x00\x00\x00\x00hello")
		_, _ = io.Copy(c, c)
	}
}

func TestProxies(t *testing.T) {
	const login, escaped = "edge:s3cret/@", "edge:s3cret%2F%40@"
	for _, tt := range []struct {
		env, target, err string
		rejected         bool
	}{
		{env: "HTTPS_PROXY=http://" + escaped + "proxy"},
		{env: "https_proxy=" + escaped + "proxy:80/"},
		{env: "HTTPS_PROXY=https://" + escaped + "proxy"},
		{env: "ALL_PROXY=socks5://" + escaped + "proxy"},
		{env: "all_proxy=SOCKS5H://" + escaped + "proxy:1080"},
		{env: "HTTPS_PROXY=proxy", err: "407 Proxy Authentication Required; add user", rejected: true},
		{env: "HTTPS_PROXY=edge:s3cret@proxy", err: "407 Proxy Authentication Required; check", rejected: true},
		{env: "HTTPS_PROXY=" + escaped + "proxy", target: "core:2", err: "403 Forbidden", rejected: true},
		{env: "HTTPS_PROXY=" + escaped + "proxy", target: "core:3", err: "core:3 through the proxy proxy:80 of HTTPS_PROXY: it responds with 503"},
		{env: "HTTPS_PROXY=https://" + escaped + "other", err: "certificate", rejected: true},
		{env: "HTTPS_PROXY=" + escaped + "proxy:81", err: "no response"},
		{env: "HTTPS_PROXY=" + escaped + "proxy:82", err: "cannot reach the proxy proxy:82"},
		{env: "HTTPS_PROXY=" + escaped + "proxy", target: "core\r\nx:1", err: "control character"},
		{env: "ALL_PROXY=socks5://proxy", err: "no acceptable authentication", rejected: true},
		{env: "ALL_PROXY=socks5://edge:s3cret@proxy", err: "authentication failed", rejected: true},
		{env: "ALL_PROXY=socks5://" + escaped + "proxy", target: "core:3", err: "ALL_PROXY: connection refused"},
		{env: "ALL_PROXY=socks5://" + escaped + "proxy", target: "core:2", err: "ALL_PROXY: connection not allowed", rejected: true},
		{env: "ALL_PROXY=socks5://proxy:81", err: "no response"},
		{env: "ALL_PROXY=socks4://edge:s3cret@proxy", err: "the scheme must be"},
		{env: "HTTPS_PROXY=http://" + login + "@proxy", err: "percent-encoded"},
		{env: "HTTPS_PROXY=http://edge:1/s3cret@proxy", err: "percent-encoded"},
	} {
		t.Run(tt.env+" "+tt.target, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				w := newWorld(t)
				server, roots := certificate(t, "proxy")
				w.answer("10.0.0.8")
				w.serve("10.0.0.8:80", httpProxy(login))
				w.serve("10.0.0.8:81", func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
				w.serve("10.0.0.8:443", func(c net.Conn) { httpProxy(login)(tls.Server(c, server)) })
				w.serve("10.0.0.8:1080", socksProxy(login))
				checkProxy(t, w.link(nil, tt.env), roots, tt.target, tt.err, tt.rejected)
			})
		})
	}
}

func checkProxy(t *testing.T, l *Link, roots *x509.CertPool, target, wantErr string, rejected bool) {
	if l.proxy.tls != nil {
		l.proxy.tls.RootCAs = roots
	}
	if target == "" {
		target = "core:1"
	}
	c, err := dial(l, target)
	if wantErr != "" {
		if wantError(t, err, wantErr); strings.Contains(err.Error(), "s3cret") {
			t.Errorf("the error has the password: %v", err)
		}
		if l.logins.since.IsZero() == rejected {
			t.Errorf("counts as a rejected login: %t", !rejected)
		}
		return
	}
	must(t, err)
	must(t, hearGreeting(c))
	time.Sleep(time.Minute) // no deadline of the dial remains
	_, _ = fmt.Fprint(c, "hello")
	must(t, hearGreeting(c))
	if _, ok := c.(syscall.Conn); !ok {
		t.Error("the connection hides its socket")
	}
}

func TestProxyExceptions(t *testing.T) {
	p := proxyFrom(environment([]string{"ALL_PROXY=socks5://b", "HTTPS_PROXY=a", "NO_PROXY=.lan, 10.0.0.0/8,hub.example:4222"}))
	for address, want := range map[string]bool{
		"core.example:1": true, "192.0.2.77:1": true, "[2001:db8::1]:1": true, "hub.example:1": true,
		"hub.example:4222": false, "core.LAN:1": false, "10.1.2.3:1": false,
		"localhost:1": false, "127.0.0.2:1": false, "[::1]:1": false, "0.0.0.0:1": false, "unix:/run/s": false,
	} {
		if p.appliesTo(address) != want {
			t.Errorf("%s passes the proxy: %t", address, !want)
		}
	}
	if p.address != "a:80" || proxyFrom(environment([]string{"HTTP_PROXY=a"})).appliesTo("core:1") {
		t.Errorf("HTTPS_PROXY must go first and HTTP_PROXY be ignored; chose %s", p.address)
	}
}

func FuzzProxyURL(f *testing.F) {
	f.Add("http://edge:", "@proxy:1")
	f.Add("socks5://edge:1", "#@proxy")
	f.Fuzz(func(t *testing.T, before, after string) {
		if err := new(proxy).parse(before + "s3cret" + after); err != nil && strings.Contains(err.Error(), "s3cret") {
			t.Error(err)
		}
	})
}

func FuzzProxyResponse(f *testing.F) {
	f.Add("HTTP/1.1 200 OK\r\nVia: a\r\n\r\nINFO")
	f.Add("HTTP/1.1 407\r\n\r\n")
	f.Fuzz(func(t *testing.T, response string) {
		in := strings.NewReader(response)
		early, err := openHTTP(struct {
			io.Reader
			io.Writer
		}{in, io.Discard}, "core:1", nil)
		if rest, _ := io.ReadAll(in); err == nil && !strings.HasSuffix(response, "\n"+string(early)+string(rest)) {
			t.Errorf("the tunnel begins with %q", early)
		}
	})
}

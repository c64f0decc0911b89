package httpguard

import (
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestBrowsersNeedAKnownHostName(t *testing.T) {
	const firefox = "User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
	ok := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	loopback, wildcard := &net.TCPAddr{IP: net.IPv6loopback}, &net.TCPAddr{IP: net.IPv4zero}
	for _, tt := range []struct {
		listener      net.Addr
		allowed       []string
		host, headers string
		served        bool
	}{
		{loopback, nil, "other.example:9801", firefox, false},
		{loopback, nil, "other.example", "Origin: http://other.example", false},
		{loopback, nil, "other.example", "Sec-Fetch-Site: same-origin\nSec-Fetch-Mode: cors", false},
		{loopback, nil, "other.example", "User-Agent: node\nAccept-Language: *\nX-Forwarded-For: 192.0.2.1", false}, // a disguised script
		{loopback, nil, "localhost.example", firefox, false},
		{loopback, nil, "127.0.0.1.example", firefox, false},
		{loopback, nil, "LocalHost.:9801", firefox, true},
		{loopback, nil, "app.localhost", firefox, true},
		{loopback, nil, "127.0.0.1:9801", firefox, true},
		{loopback, nil, "[::1]", firefox, true},
		{loopback, nil, "other.example", "User-Agent: curl/8.14.1\nX-Forwarded-For: 192.0.2.1", true},
		{loopback, nil, "other.example", "User-Agent: node\nAccept-Language: *\nSec-Fetch-Mode: cors", true},
		{loopback, nil, "other.example", "User-Agent: Mozilla/5.0 (Windows NT 10.0; en-US) PowerShell/7.4.1", true},
		{loopback, []string{"Panel.example"}, "panel.example:80", firefox, true},
		{loopback, []string{"*.plant.example"}, "a.plant.example", firefox, true},
		{loopback, []string{"*.plant.example"}, "otherplant.example", firefox, false},
		{loopback, []string{"*"}, "other.example", firefox, true},
		{wildcard, nil, "other.example", firefox, true},
		{wildcard, []string{"panel.example"}, "other.example", firefox, false},
		{&net.UnixAddr{}, []string{"panel.example"}, "other.example", firefox, true},
	} {
		s := NewServer(t.Context(), Options{
			Handler: ok, Conns: &Conns{Limit: 1}, Hosts: Hosts{Allowed: tt.allowed}, Logger: slog.New(slog.DiscardHandler),
		})
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(s.http.BaseContext(listenerAt{addr: tt.listener}), http.MethodGet, "/", nil)
		r.Host = tt.host
		for line := range strings.SplitSeq(tt.headers, "\n") {
			name, value, _ := strings.Cut(line, ": ")
			r.Header.Add(name, value)
		}
		if s.serve(w, r); (w.Code != http.StatusForbidden) != tt.served {
			t.Errorf("%+v: %d %s", tt, w.Code, w.Body)
		}
	}
}

type listenerAt struct {
	net.Listener
	addr net.Addr
}

func (l listenerAt) Addr() net.Addr { return l.addr }

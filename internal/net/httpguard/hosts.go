package httpguard

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// Hosts are the names under which browsers may use a server. Checking them prevents DNS rebinding, in which
// a web page points its own host name at this address, so that the browser treats the server as the page's origin.
type Hosts struct {
	// Allowed are the names besides localhost and IP addresses: "host", "*.domain" or "*". They apply to
	// loopback listeners and, if there are any, to all TCP listeners.
	Allowed []string
	// Key is the configuration key of Allowed, for error messages.
	Key string
}

// hostCheckKey marks the context of a listener whose requests are subject to Hosts.check.
type hostCheckKey struct{}

// appliesTo reports whether the requests of a listener are checked. Browsers cannot reach a unix socket.
func (h Hosts) appliesTo(listener net.Addr) bool {
	tcp, ok := listener.(*net.TCPAddr)
	return ok && (tcp.IP.IsLoopback() || len(h.Allowed) > 0)
}

func (h Hosts) check(r *http.Request) *protocol.Error {
	if r.Context().Value(hostCheckKey{}) == nil || !fromBrowser(r.Header) {
		return nil
	}
	return h.Check(r)
}

// Check returns an error unless the request names an allowed host, whatever its listener and client.
func (h Hosts) Check(r *http.Request) *protocol.Error {
	host := canonicalHost((&url.URL{Host: r.Host}).Hostname())
	matches := func(pattern string) bool { return matchHost(canonicalHost(pattern), host) }
	if _, err := netip.ParseAddr(host); err == nil || matches("localhost") || matches("*.localhost") || slices.ContainsFunc(h.Allowed, matches) {
		return nil
	}
	return protocol.Errorf(protocol.NoPermission, "browser requests for the host %.255q are rejected; use localhost, or add the name to %s", host, h.Key)
}

func canonicalHost(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

func matchHost(pattern, host string) bool {
	if suffix, wildcard := strings.CutPrefix(pattern, "*"); wildcard {
		return strings.HasSuffix(host, suffix)
	}
	return host == pattern
}

// fromBrowser reports whether a request may come from a web page.
//
// A same-origin GET over plain HTTP has neither Origin nor Sec-Fetch-*, and a script can suppress Referer
// and, in some browsers, replace User-Agent. Accept-Language remains. Node's fetch sends that too, but with
// Sec-Fetch-Mode, which a script cannot set and a browser sends only with Sec-Fetch-Site.
// X-Forwarded-For and similar headers prove nothing, because a script can set them.
func fromBrowser(h http.Header) bool {
	has := func(name string) bool { return len(h[name]) > 0 }
	agent := h.Get("User-Agent")
	imitation := strings.Contains(agent, "PowerShell") || strings.Contains(agent, "compatible;") // as monitoring services write
	return has("Origin") || has("Referer") || has("Sec-Fetch-Site") ||
		strings.HasPrefix(agent, "Mozilla/") && !imitation ||
		has("Accept-Language") && !has("Sec-Fetch-Mode")
}

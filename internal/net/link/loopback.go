package link

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// A location says where the last connection to a configured host has led.
type location int8

const (
	unknownHost location = iota
	thisHost
	otherHost
	behindProxy
)

// configuredHosts has the locations of Options.Hosts.
type configuredHosts map[string]location

func newConfiguredHosts(hosts []string) configuredHosts {
	all := configuredHosts{}
	for _, host := range hosts {
		all[host] = unknownHost
	}
	return all
}

func (h configuredHosts) includeThisOne() bool {
	for _, at := range h {
		if at == thisHost {
			return true
		}
	}
	return false
}

// locate records where a connection to address has led.
func (l *Link) locate(address string, at location) {
	host, _, _ := net.SplitHostPort(address)
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, configured := l.hosts[host]; configured {
		l.hosts[host] = at
	}
}

// atProxiedHost returns an advertised loopback address with the only configured host in place of its own, if that
// is behind the proxy. Only the proxy knows where that host is; it may even be this one.
func (l *Link) atProxiedHost(address string) (string, bool) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || !namesThisHost(host) {
		return "", false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for configured, at := range l.hosts {
		if at == behindProxy && len(l.hosts) == 1 {
			return net.JoinHostPort(configured, port), true
		}
	}
	return "", false
}

// mustBeRemote reports whether only servers on other hosts can have advertised host.
func (l *Link) mustBeRemote(host string) (remote bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for configured, at := range l.hosts {
		if configured == host || at == thisHost {
			return false
		}
		remote = remote || at != unknownHost
	}
	return remote
}

func loopbackError(address string) error {
	return fmt.Errorf("the upstream advertises %s, a loopback address that would lead to this host; "+
		"set broker.advertise there (brokerIP1 at Apache's broker) to an address that this host can reach", address)
}

// leadsHere reports whether an IP address means the dialing host, wherever that is.
func leadsHere(ip netip.Addr) bool { return ip.IsLoopback() || ip.Unmap().WithZone("").IsUnspecified() }

// namesThisHost is leadsHere for the host of an address, without DNS.
func namesThisHost(host string) bool {
	ip, _ := netip.ParseAddr(host)
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	return leadsHere(ip) || host == "" || host == "localhost" || strings.HasSuffix(host, ".localhost")
}

// isInterfaceAddress reports whether host is an IP address of this host.
func isInterfaceAddress(host string) bool {
	ip := net.ParseIP(host)
	if ip == nil {
		return false
	}
	own, _ := net.InterfaceAddrs() // a sandbox may hide them
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		prefix, ok := a.(*net.IPNet)
		return ok && prefix.IP.Equal(ip)
	})
}

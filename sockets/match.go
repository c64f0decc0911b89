package sockets

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"
)

const matchTimeout = time.Second

// IndexOf returns the index of the host:port in addresses that leads to want, or -1. Routes may have host names,
// while messages and their ids have IP addresses. It asks DNS only if no address equals want, for at most a second.
func IndexOf(ctx context.Context, addresses []string, want netip.AddrPort) int {
	if i := slices.Index(addresses, want.String()); i >= 0 {
		return i
	}
	ctx, cancel := context.WithTimeout(ctx, matchTimeout)
	defer cancel()
	return slices.IndexFunc(addresses, func(address string) bool {
		host, port, _ := net.SplitHostPort(address)
		if port != strconv.Itoa(int(want.Port())) {
			return false
		}
		ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // an unknown name matches nothing
		return slices.ContainsFunc(ips, func(ip netip.Addr) bool { return ip.Unmap() == want.Addr().Unmap() })
	})
}

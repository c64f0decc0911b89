package node

import (
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/net/listen"
)

// brokerOpensVIP reports whether the broker listens on its VIP port. Any other listener takes precedence.
func brokerOpensVIP(c *configs.Config) bool {
	vip := listen.VIPAddress(c.Broker.Listen)
	return c.Broker.VIPChannel && vip != "" && !overlapsAny(vip, listenAddresses(c))
}

// sidecarVIP returns the VIP address of the sidecar's RocketMQ input, or "" if it has none. It also leaves
// the port to a server that the sidecar connects to, which may be on this host and not have started yet.
func (n *Node) sidecarVIP(c *configs.Config) string {
	input := &c.Sidecar.Doors.RocketMQ
	vip := listen.VIPAddress(input.Listen)
	if !input.VIPChannel || vip == "" {
		return ""
	}
	if overlapsAny(vip, slices.Concat(listenAddresses(c), sidecarPeers(c))) {
		n.log.Warn("the configuration has another use for the VIP port; Java clients before 4.5 must set vipChannelEnabled=false",
			"role", configs.RoleSidecar, "address", vip)
		return ""
	}
	return vip
}

// listenAddresses returns the configured addresses of the node's TCP listeners.
func listenAddresses(c *configs.Config) (all []string) {
	for _, l := range configuredListeners(c) {
		if l.Network == listen.TCP {
			all = append(all, l.Address)
		}
	}
	return all
}

// sidecarPeers returns the configured addresses that the sidecar connects to. Some may be empty.
func sidecarPeers(c *configs.Config) []string {
	r := &c.Sidecar.Replication
	all := append([]string{r.Master}, r.Controllers...)
	for _, u := range c.Sidecar.Upstreams {
		all = append(all, u.Namesrv...)
		for server := range strings.SplitSeq(u.URL, ",") {
			if parsed, err := url.Parse(strings.TrimSpace(server)); err == nil {
				all = append(all, parsed.Host)
			}
		}
	}
	return all
}

// overlapsAny reports whether one of others has the port of address, on what may be the same host.
func overlapsAny(address string, others []string) bool {
	host, port, _ := net.SplitHostPort(address)
	return slices.ContainsFunc(others, func(other string) bool {
		otherHost, otherPort, _ := net.SplitHostPort(other)
		return otherPort == port && !distinctHosts(host, otherHost)
	})
}

// distinctHosts reports whether a and b are different IP addresses, and neither stands for all addresses.
func distinctHosts(a, b string) bool {
	ipA, errA := netip.ParseAddr(a)
	ipB, errB := netip.ParseAddr(b)
	return errA == nil && errB == nil && !ipA.IsUnspecified() && !ipB.IsUnspecified() && ipA.Unmap() != ipB.Unmap()
}

package node

import (
	"net"
	"strings"

	"github.com/sluicemq/sluice/configs"
)

// routeAddress returns the address for routes: advertise, or its IP address if clients could not use its name.
func (n *Node) routeAddress(advertise string, o configs.TLS) string {
	host, _, _ := net.SplitHostPort(advertise)
	if host == "" || net.ParseIP(host) != nil || n.certs.Certifies(o, host) {
		return advertise
	}
	resolved, err := net.ResolveTCPAddr("tcp", advertise)
	if err != nil || !isLocalName(host) && !n.certs.Certifies(o, resolved.IP.String()) {
		return advertise
	}
	n.log.Info("routes have an IP address, because the advertised name has no domain or is not in the certificate", "advertise", advertise, "address", resolved)
	return resolved.String()
}

// isLocalName reports whether other hosts may not know a name, such as that of a container.
func isLocalName(host string) bool { return host != "localhost" && !strings.Contains(host, ".") }

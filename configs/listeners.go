package configs

import (
	"net"
	"path/filepath"
	"strings"

	"github.com/sluicemq/sluice/internal/net/listen"
	"github.com/sluicemq/sluice/sockets"
)

// inputAddresses checks the form of the addresses that the sidecar's inputs listen on.
func (k *checker) inputAddresses() {
	for _, l := range listen.Inputs(k.c) {
		pathKey := l.Section + ".unix.path"
		switch {
		case l.Network.IsUnix():
			k.socketPath(l.Key(), l.Path())
		case strings.HasPrefix(l.Address, sockets.UnixPrefix) && listen.IsKey(pathKey):
			k.failf(l.Key(), "want host:port; for a unix socket, set %s", pathKey)
		default:
			k.listen(l.Key(), l.Address)
		}
	}
}

// listeners rejects a port or a socket file that two of the node's listeners claim.
func (k *checker) listeners() {
	replicated, _, _ := k.c.Replicated()
	all, vip := listen.Enabled(k.c, replicated), listen.VIPAddress(k.c.Broker.Listen)
	for i, l := range all {
		for _, other := range all[:i] {
			if l.Network.IsUnix() && filepath.Clean(l.Address) == filepath.Clean(other.Address) {
				k.clash(l.Key(), other.Key(), "%s is already used by %s", l.Path(), other.Key())
			} else if !l.Network.IsUnix() && l.Network == other.Network {
				k.distinctPort(l, other.Key(), other.Address)
			}
		}
		if l.AvoidsVIP && k.c.Has(RoleBroker) && k.c.Broker.VIPChannel {
			k.distinctPort(l, "broker.vip_channel", vip)
		}
	}
}

// distinctPort rejects a listener that overlaps the address of another key. Port 0 overlaps nothing.
func (k *checker) distinctPort(l listen.Listener, otherKey, other string) {
	host, port, err := net.SplitHostPort(l.Address)
	otherHost, otherPort, _ := net.SplitHostPort(other)
	if err != nil || port == "0" || port != otherPort {
		return
	}
	localhost := strings.NewReplacer("localhost", "127.0.0.1").Replace
	if localhost(host) == localhost(otherHost) || unspecified(host) || unspecified(otherHost) {
		k.clash(l.Key(), otherKey, "%s uses the port of %s (%s)", l.Address, otherKey, other)
	}
}

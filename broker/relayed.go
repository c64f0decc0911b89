package broker

import (
	"hash/maphash"
	"net/netip"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// maxRelayed is the number of producers' registrations from which no relayed one is added. The limit of connections
// bounds the others.
const maxRelayed = 1 << 16

// A relayedProducer is one of the producers that a gRPC endpoint registers over one connection. Its address is
// unverified, and only for the lists of clients: access rules see that of the connection.
type relayedProducer struct {
	*remoting.Conn
	id      uint64
	address netip.AddrPort
}

func (p relayedProducer) ID() uint64                 { return p.id }
func (p relayedProducer) RemoteAddr() netip.AddrPort { return p.address }

// Close leaves the connection open for the other producers.
func (relayedProducer) Close() {}

// registrant returns the client that a request registers or unregisters.
func (m *membership) registrant(c *remoting.Conn, req *protocol.Command) (client clients.Conn, relayed bool) {
	text, _ := req.Fields.Get(protocol.FieldClientAddress)
	address, err := netip.ParseAddrPort(string(text))
	if err != nil || access.EdgeOf(c) != nil {
		return c, false
	}
	name, _ := req.Fields.Get("clientID")
	id := maphash.Comparable(m.seed, [...]uint64{c.ID(), maphash.Bytes(m.seed, text), maphash.Bytes(m.seed, name)})
	return relayedProducer{c, id, netip.AddrPortFrom(address.Addr().WithZone(""), address.Port())}, true
}

package consume

import (
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// RecordsFor returns records in a layout that the peer decodes. It may shorten them in place. An old Java
// client would skip a record with an IPv6 host, and the rest of the response, without an error.
func RecordsFor(peer protocol.Peer, records []byte) []byte {
	if peer.DecodesIPv6() {
		return records
	}
	return message.NarrowHosts(records)
}

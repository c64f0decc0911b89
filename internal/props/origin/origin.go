// Package origin names the edge at which a message entered Sluice, and the upstream from which it came down.
//
// Each hop replaces cargo.PropertyEdge with the id of its sender, on which deduplication, audits and authentication
// rely. A sidecar that receives another's message therefore copies the first such id into Property, which all
// releases pass on and a core verifies. A message that is not relayed has no need of it.
package origin

import (
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// Property is the id of the first edge of a relayed message.
const Property = "SLUICE_ORIGIN"

// PropertyFrom names the upstream from which a downlink has fetched a message. No producer can set it, and the message
// is not sent back there.
const PropertyFrom = "SLUICE_FROM"

// maxProperties leaves space for the properties that a store and later hops add.
const maxProperties = message.MaxPropertiesLen - 1024

// Of returns the origin that properties name, and aliases them. It is empty if no edge has forwarded the message.
func Of(properties []byte) []byte {
	edge, _ := message.Property(properties, Property)
	if len(edge) == 0 {
		edge, _ = message.Property(properties, cargo.PropertyEdge)
	}
	return edge
}

// Keep appends Property to dst if a message with these properties needs it. It does not if the longer
// properties could get the message rejected.
func Keep(dst, properties []byte) []byte {
	if _, kept := message.Property(properties, Property); kept || len(properties) > maxProperties {
		return dst
	}
	return message.AppendProperty(dst, Property, string(Of(properties)))
}

package identity

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/protocol/message"
)

// PropertyVia is the path of a message, with commas between its entries: the id of each edge that has
// fetched it, and a Hop for each time that it was forwarded to a sidecar. Sidecars of all releases pass
// the property on.
const PropertyVia = "SLUICE_VIA"

// hopPrefix cannot begin an edge id.
const hopPrefix = ">"

// A Hop says that an edge has forwarded a message to a sidecar. It is a hash of the edge id and of the upstream's
// address, so the hops of a route that has been corrected no longer match.
type Hop string

// NewHop returns the hop from an edge to a destination.
func NewHop(edge, destination string) Hop {
	return Hop(fmt.Sprintf("%s%08x", hopPrefix, uint32(xxhash.Sum64String(edge+" "+destination))))
}

// AppendTo appends PropertyVia with the hop after an earlier path. dst is empty or ends with a separator.
func (h Hop) AppendTo(dst []byte, earlier Path) []byte {
	dst = append(append(dst, PropertyVia+"\x01"...), earlier...)
	if len(earlier) > 0 {
		dst = append(dst, ',')
	}
	return append(append(dst, h...), 0x02)
}

// A Path is the value of PropertyVia.
type Path []byte

// PathOf returns the path among a message's properties, which it aliases.
func PathOf(properties []byte) Path {
	path, _ := message.Property(properties, PropertyVia)
	return path
}

// Count returns how often the path has a hop.
func (p Path) Count(h Hop) int { return bytes.Count(p, []byte(h)) }

// Has reports whether the path names an edge.
func (p Path) Has(edge string) bool {
	for entry := range bytes.SplitSeq(p, []byte(",")) {
		if string(entry) == edge {
			return true
		}
	}
	return false
}

// WasFetched reports whether a downlink has fetched the message.
func (p Path) WasFetched() bool {
	for entry := range bytes.SplitSeq(p, []byte(",")) {
		if isEdge(entry) {
			return true
		}
	}
	return false
}

func isEdge(entry []byte) bool {
	return len(entry) > 0 && !bytes.HasPrefix(entry, []byte(hopPrefix))
}

// Fetched returns the path of a message that an edge fetches by downlink. It has no hops: a consumer
// upstream may have published the message again, with the properties of another.
func (p Path) Fetched(edge string) string {
	var kept []string
	for entry := range bytes.SplitSeq(p, []byte(",")) {
		if isEdge(entry) {
			kept = append(kept, string(entry))
		}
	}
	return strings.Join(append(kept, edge), ",")
}

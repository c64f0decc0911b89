package downlink

import (
	"cmp"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/fetch"
)

const (
	defaultMaxMessage = 4 << 20
	// maxPutBytes is the size of decompressed bodies at which the rest of a batch is stored separately.
	maxPutBytes = 4 << 20
)

func (l *link) MaxMessage() int { return cmp.Or(l.o.MaxMessage, defaultMaxMessage) }

// decompressPrefix returns copies of the first arrivals, at least one, with plain bodies. A body that
// is corrupt, or too large for a message when plain, stays compressed and keeps its flag.
func (l *link) decompressPrefix(arrivals []fetch.Message) []fetch.Message {
	var plain []fetch.Message
	for size := 0; len(plain) < len(arrivals) && size < maxPutBytes; {
		a := arrivals[len(plain)]
		body, err := message.Decompress(a.SysFlag, a.Body, l.MaxMessage())
		if err == nil {
			a.Body, a.SysFlag = body, a.SysFlag&^(message.Compressed|message.CompressionMask)
		} else if a.Properties[httpprops.RelayCompression] == "" { // the relay compresses only what is too large
			l.log.Warn("cannot decompress a message; storing it compressed", "message", a.Place, "err", err)
		}
		plain, size = append(plain, a), size+len(a.Body)
	}
	return plain
}

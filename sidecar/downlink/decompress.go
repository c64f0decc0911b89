package downlink

import (
	"cmp"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
)

const (
	defaultMaxMessage = 4 << 20
	// maxPutBytes is the size of decompressed bodies at which the rest of a batch is stored separately.
	maxPutBytes = 4 << 20
)

// compressionFlags maps the values of upstream.HeaderEncoding to system flags.
var compressionFlags = map[string]message.SysFlag{
	"zlib": message.Compressed | message.CompressionZlib,
	"lz4":  message.Compressed | message.CompressionLZ4,
	"zstd": message.Compressed | message.CompressionZstd,
}

// decompressPrefix returns copies of the first arrivals, at least one, with plain bodies. A body that
// is corrupt, or too large for a message when plain, stays compressed and keeps its flag.
func (l *link) decompressPrefix(arrivals []arrival) []arrival {
	var plain []arrival
	for size := 0; len(plain) < len(arrivals) && size < maxPutBytes; {
		a := arrivals[len(plain)]
		body, err := message.Decompress(a.SysFlag, a.Body, cmp.Or(l.o.MaxMessage, defaultMaxMessage))
		if err == nil {
			a.Body, a.SysFlag = body, a.SysFlag&^(message.Compressed|message.CompressionMask)
		} else if a.properties[httpprops.RelayCompression] == "" { // the relay compresses only what is too large
			l.log.Warn("cannot decompress a message; storing it compressed", "message", a.place, "err", err)
		}
		plain, size = append(plain, a), size+len(a.Body)
	}
	return plain
}

package httpprops

import (
	"encoding/binary"
	"slices"
)

// The values of RelayCompression. In both cases the server gets the body as the producer has sent it.
const (
	// InZlib is RocketMQ's compression of a message, which sidecars of every release undo.
	InZlib = "zlib"
	// InGzip is for the way to another sidecar's HTTP input, which has no system flags. ContentEncoding then ends with gzip,
	// so a sidecar that does not undo it still sends a valid request.
	InGzip = "gzip"
)

// GzipGrowth is the number of bytes that ZlibToGzip adds.
const GzipGrowth = 12

// ZlibToGzip replaces the header and the trailer of a valid zlib stream, in place if it has the capacity.
// crc and size are those of the plain data.
func ZlibToGzip(stream []byte, crc uint32, size int) []byte {
	const zlibHeader, zlibTrailer, gzipHeader = 2, 4, "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"
	stream = slices.Replace(stream[:len(stream)-zlibTrailer], 0, zlibHeader, []byte(gzipHeader)...)
	stream = binary.LittleEndian.AppendUint32(stream, crc)
	return binary.LittleEndian.AppendUint32(stream, uint32(size))
}

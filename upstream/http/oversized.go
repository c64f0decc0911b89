package http

import (
	"encoding/binary"
	"hash/crc32"
	"net/http"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file sends the relayed requests that fit into a message only when they are compressed.

// keepCompressed gives the exported form of such a request its stored body back, as gzip, for another sidecar's input.
func keepCompressed(exported, stored *message.Message) {
	inZlib := stored.SysFlag&(message.Compressed|message.CompressionMask) == message.Compressed|message.CompressionZlib
	if !inZlib || property(stored, httpprops.RelayCompression) != httpprops.InZlib {
		return
	}
	encodings := strings.TrimPrefix(property(stored, httpprops.ContentEncoding)+", gzip", ", ")
	properties := message.AppendPropertiesIf(nil, exported.Properties, func(name []byte) bool {
		return string(name) != httpprops.ContentEncoding && string(name) != httpprops.RelayCompression
	})
	properties = message.AppendProperty(properties, httpprops.ContentEncoding, encodings)
	exported.Properties = message.AppendProperty(properties, httpprops.RelayCompression, httpprops.InGzip)
	exported.Body = httpprops.ZlibToGzip(slices.Clone(stored.Body), crc32.ChecksumIEEE(exported.Body), len(exported.Body))
}

// undoCompression reverses keepCompressed in the call of a message. A body that it cannot decode keeps its encoding.
func (c *call) undoCompression(m *message.Message) {
	encodings, inGzip := strings.CutSuffix(c.header.Get("Content-Encoding"), "gzip")
	if !inGzip || property(m, httpprops.RelayCompression) != httpprops.InGzip {
		return
	}
	packed := httpapi.Request{Header: http.Header{"Content-Encoding": {"gzip"}}, Body: c.body}
	original := packed.PlainBody()
	if original == nil {
		return
	}
	c.body = original
	c.header.Del("Content-Encoding")
	if encodings != "" {
		c.header.Set("Content-Encoding", strings.TrimSuffix(encodings, ", "))
	}
	if property(m, httpprops.ContentType) == "" {
		c.header.Set("Content-Type", mediaType(original))
	}
}

// weight returns the size for which a call gets more time than the timeout. A small body in gzip can keep its server
// busy for long, so a part of the plain size in its trailer counts too.
func (c *call) weight() int {
	const trailer, plainPerByte = 4, 8
	if c.header.Get("Content-Encoding") != "gzip" || len(c.body) < trailer {
		return len(c.body)
	}
	plain := min(binary.LittleEndian.Uint32(c.body[len(c.body)-trailer:]), httpapi.MaxRequest)
	return max(len(c.body), int(plain)/plainPerByte)
}

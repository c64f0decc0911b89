package forward

import (
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Content replaces the body of a rejected message. It has the records that are not stored, or a request of several messages.
type Content struct {
	Body     []byte
	Encoding string // as in Content-Encoding
}

// Of returns m with this content, or m itself if c is nil. The result still has the BodyCRC by which m is recognized.
func (c *Content) Of(m *message.Message) *message.Message {
	if c == nil {
		return m
	}
	letter := *m
	letter.Body, letter.SysFlag = c.Body, m.SysFlag&^(message.Compressed|message.CompressionMask)
	letter.Properties = message.AppendPropertiesIf(nil, m.Properties, func(name []byte) bool {
		return string(name) != httpprops.ContentEncoding && string(name) != httpprops.RelayCompression && string(name) != httpprops.Leftover
	})
	letter.Properties = message.AppendProperty(letter.Properties, httpprops.Leftover, "true")
	if c.Encoding != "" {
		letter.Properties = message.AppendProperty(letter.Properties, httpprops.ContentEncoding, c.Encoding)
	}
	return &letter
}

package jetstream

import (
	"cmp"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/fetch"
)

var propertyOfHeader = map[string]string{
	jetstream.MsgIDHeader: message.PropertyUniqueKey,
	HeaderKeys:            message.PropertyKeys,
	HeaderTags:            message.PropertyTags,
}

// compressionFlags maps the values of HeaderEncoding to system flags.
var compressionFlags = map[string]message.SysFlag{
	"zlib": message.Compressed | message.CompressionZlib,
	"lz4":  message.Compressed | message.CompressionLZ4,
	"zstd": message.Compressed | message.CompressionZstd,
}

// message makes properties of headers: those that the driver writes become what they
// were, the server's own are left out, and all others keep their names.
func (d delivery) message(orderingKey string) fetch.Message {
	sequence, stored := d.meta.Sequence.Stream, d.meta.Timestamp
	m := fetch.Message{
		Body: d.Data, BornTimestamp: stored.UnixMilli(), Properties: map[string]string{},
		ID: fmt.Sprintf("%016X%016X", stored.UnixNano(), sequence), OrderingKey: orderingKey,
		Stored: stored, Place: fmt.Sprintf("%s sequence %d", d.meta.Stream, sequence),
	}
	for header, values := range d.Header {
		name, value := cmp.Or(propertyOfHeader[header], header), strings.Join(values, ",")
		switch {
		case name == HeaderFlag:
			flag, _ := strconv.ParseInt(value, 10, 32)
			m.Flag = int32(flag)
		case name == HeaderEncoding && compressionFlags[value] != 0:
			m.SysFlag = compressionFlags[value]
		case name == HeaderUniqueKey:
		case name == HeaderProperties:
			more, _ := url.ParseQuery(value) // as far as it can be read
			for name := range more {
				m.Properties[name] = more.Get(name)
			}
		case name == message.PropertyTTL: // a stranger's header, of whose unit nothing is known
		case name != HeaderOrigin && name != HeaderCopy && !strings.HasPrefix(name, "Nats-"):
			m.Properties[strings.TrimPrefix(name, HeaderProperty)] = value
		}
	}
	if key := d.Header.Get(HeaderUniqueKey); key != "" { // Nats-Msg-Id may be derived from it
		m.Properties[message.PropertyUniqueKey] = key
	}
	m.Properties[fetch.PropertySubject] = d.Subject
	return m
}

package mqtt

import (
	"bytes"
	"encoding/base64"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/storage/mqttstate"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const mostUserProperties = 128

// A publication is an MQTT message. Those that are retained are saved in this form.
type publication struct {
	Name        string         `json:"-"`     // the MQTT topic
	Topic       string         `json:"topic"` // the local one, whose rights hold; "" for an unrouted bridge state
	Payload     []byte         `json:"payload"`
	User        []userProperty `json:"user,omitempty"`
	ContentType string         `json:"contentType,omitempty"`
	Response    string         `json:"responseTopic,omitempty"`
	Correlation []byte         `json:"correlation,omitempty"`
	Expires     time.Time      `json:"expires,omitzero"`
	Lifetime    uint32         `json:"lifetime,omitempty"` // seconds; 0: for ever
	Format      byte           `json:"format,omitempty"`
	QoS         byte           `json:"qos"`
	Command     *command       `json:"command,omitempty"`

	// Of a retained one.
	Client    string `json:"client,omitempty"`    // its publisher
	Published int64  `json:"published,omitempty"` // in Unix milliseconds
	Fed       bool   `json:"fed,omitempty"`       // it is not the site's own: an upstream has sent it, or a feed has named it

	retain, will bool
	saved        *mqttstate.Message // see savedForm
}

type userProperty struct {
	Key string `json:"k"`
	Val string `json:"v"`
}

// describe copies the properties of a packet, or says why they are unacceptable.
func (p *publication) describe(props *packets.Properties) error {
	if len(props.User) > mostUserProperties {
		return health.OverLimit("properties", reasonf(codeUnacceptable, "more than %d user properties", mostUserProperties))
	}
	p.setProperties(props)
	illFormed := slices.ContainsFunc(p.User, func(u userProperty) bool { return !wellFormed(u.Key) || !wellFormed(u.Val) })
	if illFormed || !wellFormed(p.ContentType) || !wellFormed(p.Response) || hasWildcard(p.Response) || p.Format > 1 {
		return reason{codeUnacceptable, "invalid text, response topic or payload format in the properties"}
	}
	return nil
}

func (p *publication) setProperties(props *packets.Properties) {
	for _, u := range props.User {
		p.User = append(p.User, userProperty{u.Key, u.Value})
	}
	p.ContentType, p.Response, p.Correlation = props.ContentType, props.ResponseTopic, props.CorrelationData
	p.Format, p.Lifetime = valueOf(props.PayloadFormat), valueOf(props.MessageExpiry)
}

// properties is the reverse of setProperties, with the given Message Expiry Interval. It omits those on which
// a subscriber may disconnect, at every redelivery. The stored message keeps them.
func (p *publication) properties(lifetime uint32) packets.Properties {
	props := packets.Properties{CorrelationData: p.Correlation}
	if mqttprops.Plain(p.ContentType) {
		props.ContentType = p.ContentType
	}
	if mqttprops.Plain(p.Response) && !hasWildcard(p.Response) {
		props.ResponseTopic = p.Response
	}
	for _, u := range p.User {
		if mqttprops.Plain(u.Key) && mqttprops.Plain(u.Val) {
			props.User = append(props.User, packets.User{Key: u.Key, Value: u.Val})
		}
	}
	if p.Format != 0 {
		props.PayloadFormat = &p.Format
	}
	if lifetime > 0 {
		props.MessageExpiry = new(lifetime)
	}
	return props
}

// remainingLifetime returns the seconds until the message expires, at least 1, or 0 if it never does.
func (p *publication) remainingLifetime() uint32 {
	if p.Lifetime == 0 {
		return 0
	}
	return uint32(max(time.Until(p.Expires).Round(time.Second)/time.Second, 1))
}

func (p *publication) expired() bool {
	return p.Command.expired() || p.Lifetime > 0 && time.Until(p.Expires) <= 0
}

// size is about the bytes that a clone takes.
func (p *publication) size() int {
	n := overhead + len(p.Name) + len(p.Payload) + len(p.ContentType) + len(p.Response) + len(p.Correlation)
	for _, u := range p.User {
		n += 32 + len(u.Key) + len(u.Val)
	}
	return n
}

// clone returns a copy to keep, which holds on to no packet. Its lifetime begins.
func (p *publication) clone() *publication {
	c := *p
	c.Payload, c.saved = bytes.Clone(p.Payload), nil
	if p.Lifetime > 0 {
		c.Expires = time.Now().Add(time.Duration(p.Lifetime) * time.Second)
	}
	return &c
}

// appendStored appends the properties that the stored message has.
func (p *publication) appendStored(props []ingest.Property, client, door string) []ingest.Property {
	user := make([]mqttprops.Pair, len(p.User))
	for i, u := range p.User {
		if u.Key == "" || !free(u.Key) {
			u.Key = mqttprops.User + u.Key
		}
		user[i] = mqttprops.Pair{Key: u.Key, Value: u.Val}
	}
	folded, layout, format := mqttprops.Fold(user), "", ""
	for _, u := range folded {
		props = append(props, ingest.Property{Name: u.Key, Value: u.Value})
	}
	if len(folded) < len(user) {
		layout = mqttprops.LayoutOf(user)
	}
	if p.Format != 0 {
		format = "1"
	}
	for _, own := range [...][2]string{
		{mqttprops.Topic, p.Name}, {mqttprops.Client, client}, {mqttprops.Door, door}, {mqttprops.EdgeNode, sparkplugNode(p.Name)},
		{mqttprops.Retain, flag(p.retain)}, {mqttprops.Will, flag(p.will)}, {mqttprops.Empty, flag(len(p.Payload) == 0)},
		{mqttprops.ContentType, p.ContentType}, {mqttprops.Response, p.Response},
		{mqttprops.Correlation, base64.StdEncoding.EncodeToString(p.Correlation)},
		{mqttprops.Layout, layout}, {mqttprops.Format, format}, {mqttprops.Expiry, mqttprops.Interval(p.Lifetime).String()},
	} {
		if own[1] != "" {
			props = append(props, ingest.Property{Name: own[0], Value: own[1]})
		}
	}
	return props
}

// relayedProperties returns the origin and the media type of a message from another sidecar, encoded, or else nil.
func (p *publication) relayedProperties() []byte {
	var named []byte
	for _, u := range p.User {
		if u.Key == origin.Property || u.Key == cargo.PropertyEdge {
			named = message.AppendProperty(named, u.Key, u.Val)
		}
	}
	if named == nil {
		return nil
	}
	props := message.AppendProperty(nil, origin.Property, string(origin.Of(named)))
	return message.AppendProperty(props, httpprops.ContentType, p.ContentType)
}

// sparkplugNode returns "group/node" for a topic spBv1.0/group/type/node[/device] of Sparkplug B, and else "".
func sparkplugNode(name string) string {
	rest, ok := strings.CutPrefix(name, "spBv1.0/")
	if !ok {
		return ""
	}
	levels := strings.SplitN(rest, "/", 4)
	if len(levels) < 3 {
		return ""
	}
	return levels[0] + "/" + levels[2]
}

// takeStored is the way back, for the properties of a message from another door.
func (p *publication) takeStored(props []byte) {
	f, stored := mqttprops.Read(props)
	listed, others := mqttprops.Unfold(stored, f.Layout)
	others = slices.DeleteFunc(others, func(u mqttprops.Pair) bool { return !free(u.Key) && !strings.HasPrefix(u.Key, mqttprops.User) })
	for _, u := range append(listed, others...) {
		p.User = append(p.User, userProperty{Key: strings.TrimPrefix(u.Key, mqttprops.User), Val: u.Value})
	}
	p.Lifetime = uint32(f.Expiry)
	if f.UTF8 && utf8.Valid(p.Payload) {
		p.Format = 1
	}
	p.Name, p.Payload, p.retain = f.Topic, f.Payload(p.Payload), f.Retain
	p.ContentType, p.Response, p.Correlation = f.ContentType, f.Response, f.Correlation
}

// free tells whether the name of a property means nothing to RocketMQ or to Sluice.
func free(name string) bool {
	return !ingest.Reserved(name) && !strings.HasPrefix(name, mqttprops.Prefix)
}

func flag(set bool) string {
	if set {
		return "true"
	}
	return ""
}

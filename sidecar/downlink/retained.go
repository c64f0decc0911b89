package downlink

import (
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// Retained is the table of retained MQTT messages. mqtt.Door describes its methods.
type Retained interface {
	Retain(m *message.Message)
	RetainedSince(name string, logOffset int64) bool
}

var _ fetch.Retainer = localEnd{}

func (l *link) Retain(a fetch.Message, logOffset int64) {
	ttl := l.TimeToLive(a.Properties)
	if l.o.Retained == nil || ttl == outcome.Lapsed {
		return
	}
	m := l.local(&a, ttl, a.Stored)
	for _, attribute := range [...]string{message.PropertyUniqueKey, message.PropertyKeys, message.PropertyTags} {
		m.Encoded = message.AppendProperty(m.Encoded, attribute, a.Properties[attribute])
	}
	l.o.Retained.Retain(&message.Message{Topic: l.To, Body: m.Body, Properties: m.Encoded, PhysicalOffset: logOffset})
}

func (l *link) RetainedSince(name string, logOffset int64) bool {
	return l.o.Retained != nil && l.o.Retained.RetainedSince(name, logOffset)
}

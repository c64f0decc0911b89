package ingest

import (
	"bytes"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/sidecar/internal/commands/tracking"
	"github.com/sluicemq/sluice/upstream/streams"
)

const (
	reservedPrefix = "SLUICE_"
	// sidecarGroup starts the producer group of a sidecar that forwards to this one. The sender adds it
	// to a configured group that lacks it.
	sidecarGroup = "SLUICE_SIDECAR"

	propertyTTL     = "SLUICE_TTL"
	propertySubject = "SLUICE_SUBJECT"
	propertyVia     = "SLUICE_VIA"
	propertyNotice  = "SLUICE_DEAD_LETTER"
	propertyLocal   = "SLUICE_LOCAL"
	propertyOrigin  = origin.Property
)

// A setter says who may set a property. Each level includes the ones before it.
type setter int

const (
	byProducer    setter = iota
	byPeer               // a sidecar that forwards to this one
	byThisSidecar        // meaningful only in the spool that it was written to
	byNobody             // an unknown name with the reserved prefix
)

func setterOf[T string | []byte](name T) setter {
	if len(name) < len(reservedPrefix) || string(name[:len(reservedPrefix)]) != reservedPrefix {
		return byProducer
	}
	switch string(name) {
	case propertyTTL, propertySubject:
		return byProducer
	case cargo.PropertyEdge, propertyVia, propertyNotice, propertyOrigin, duetime.PropertyLevel:
		return byPeer
	case origin.PropertyFrom, expiry.PropertyFetched, tracking.Property, propertyLocal, cargo.PropertyMark:
		return byThisSidecar
	}
	return byNobody
}

var (
	errGapTopic = protocol.Errorf(protocol.NoPermission, "cannot send to %s: only the sidecar writes gap records", streams.GapTopic)
	// errGapGroup has the code that makes a sidecar keep the record as a dead letter and continue.
	errGapGroup = protocol.Errorf(protocol.MessageIllegal,
		"cannot send to %s: only a sidecar whose upstream group starts with %s may relay gap records", streams.GapTopic, sidecarGroup)
)

// Screen is the broker.Screen of a sidecar. It rejects producers' messages to the gap topic and
// drops the reserved properties that the sender may not set.
//
// Another sidecar keeps the properties that end loops and may relay its gap records. It is
// recognised by its producer group, which any client can claim, so a relayed record is always
// marked with its origin and cannot pass for one of this sidecar's.
func Screen(dst, group []byte, topic string, props []byte) ([]byte, error) {
	gap := topic == streams.GapTopic
	if !gap && !bytes.Contains(props, []byte(reservedPrefix)) {
		return append(dst, props...), nil
	}
	sender := byProducer
	edge, forwarded := message.Property(props, cargo.PropertyEdge)
	if forwarded && bytes.HasPrefix(group, []byte(sidecarGroup)) {
		sender = byPeer
	}
	switch {
	case gap && !forwarded:
		return nil, errGapTopic
	case gap && sender != byPeer:
		return nil, errGapGroup
	}
	dst = message.AppendPropertiesIf(dst, props, func(name []byte) bool { return setterOf(name) <= sender })
	if _, marked := message.Property(props, propertyOrigin); gap && !marked {
		dst = message.AppendProperty(dst, propertyOrigin, string(edge))
	} else if sender == byPeer {
		dst = origin.Keep(dst, props)
	}
	return dst, nil
}

// isFetched reports whether a downlink has brought a message. No producer can set that property.
func isFetched(props []byte) bool {
	_, fetched := message.Property(props, origin.PropertyFrom)
	return fetched
}

// appendEncoded appends an input's own properties. A downlink copies them from an upstream's
// message, whose producer must not be able to keep the message from being forwarded.
func appendEncoded(dst, props []byte) []byte {
	if !bytes.Contains(props, []byte(propertyLocal)) {
		return append(dst, props...)
	}
	return message.AppendPropertiesIf(dst, props, func(name []byte) bool { return string(name) != propertyLocal })
}

package ingest

import (
	"context"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

// A cursorEngine is an Engine that another sidecar can forward to exactly once.
type cursorEngine interface {
	markingEngine
	OpenCursor(ctx context.Context, cursor landing.ID) (protocol.OpenLandingResponse, error)
}

// A Source is a sequence of messages that another sidecar forwards to this one. Each user has their own cursor for it.
type Source struct{ Edge, Name string }

func (s Source) cursor(c Client) landing.ID { return landing.IDOf([]byte(c.User), s.Edge, s.Name) }

// OpenCursor returns how far the messages of a source are durably stored, and the ticket for PutForwarded.
func (d *Door) OpenCursor(ctx context.Context, c Client, s Source) (protocol.OpenLandingResponse, error) {
	if err := d.Authenticate(c); err != nil {
		return protocol.OpenLandingResponse{}, err
	}
	engine, ok := d.o.Engine.(cursorEngine)
	if !ok {
		return protocol.OpenLandingResponse{}, protocol.Errorf(protocol.SystemError, "the store keeps no cursors")
	}
	if err := d.o.suspended(); err != nil {
		return protocol.OpenLandingResponse{}, err
	}
	return engine.OpenCursor(ctx, s.cursor(c))
}

// PutForwarded is Put for the next messages of a source, which it modifies. Each has an httpforward.Sequence in the
// property cargo.PropertyMark. They may be gap records, and keep the properties that end loops. The error is
// landing.ErrStale if the ticket is not the newest, or the cursor has passed one of them.
func (d *Door) PutForwarded(ctx context.Context, c Client, topic string, s Source, ticket int64, messages []Message) ([]Stored, error) {
	cursor, origins := s.cursor(c), make([][]byte, len(messages))
	for i := range messages {
		m, place := &messages[i], ""
		for _, p := range m.Properties {
			switch {
			case p.Name == cargo.PropertyMark:
				place = p.Value
			case p.Name != cargo.PropertyEdge && setterOf(p.Name) == byPeer:
				m.Encoded = message.AppendProperty(m.Encoded, p.Name, p.Value) // put checks m.Properties
			}
		}
		sequence, err := httpforward.ParseSequence(place)
		if err != nil {
			return nil, protocol.Errorf(protocol.InvalidParameter, "property %s of message %d: %v", cargo.PropertyMark, i+1, err)
		}
		m.Encoded = message.AppendProperty(m.Encoded, cargo.PropertyEdge, s.Edge)
		m.Mark = landing.Mark{Kind: landing.Position, Cursor: cursor, Sequence: sequence.Offset, Fingerprint: sequence.Fingerprint, Ticket: ticket}
		origins[i] = fmt.Appendf(nil, "%s/%d", s.Edge, sequence.Queue)
	}
	return d.put(ctx, c, topic, messages, origins)
}

// screenForwarded checks messages as those that a sidecar sends to the RocketMQ input.
func (d *Door) screenForwarded(topic string, t *draft) (err error) {
	screen := d.o.Screen
	if screen == nil {
		screen = Screen
	}
	for i := range t.messages {
		m, from := &t.messages[i], len(t.properties)
		if t.scratch, err = screen(t.scratch[:0], []byte(sidecarGroup), topic, m.Properties); err != nil {
			return err
		}
		t.properties = append(t.properties, t.scratch...)
		m.Properties = slices.Clip(t.properties[from:])
	}
	return nil
}

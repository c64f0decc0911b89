package mqtt

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A progressReader reads a connection. On a slow link, responses wait behind a large message from the server, so each
// part of that restarts their timeout.
type progressReader struct{ c *connection }

func (r progressReader) Read(p []byte) (int, error) {
	n, err := r.c.stream.Read(p)
	if r.c.inPublish && n > 0 {
		r.c.meter.Answered()
	}
	return n, err
}

// read handles the server's packets until one fails.
func (c *connection) read(ctx context.Context) error {
	for {
		first, length, err := readHeader(c.in)
		switch {
		case err != nil:
		case first>>4 == packets.PUBLISH:
			err = c.readMessage(ctx, first, length)
		default:
			err = c.readResponse(ctx, first>>4, length)
		}
		if err != nil {
			return err
		}
	}
}

// readMessage skips a message outside a session, which a server may send because it subscribes its clients by itself.
func (c *connection) readMessage(ctx context.Context, first byte, length int) error {
	if c.session == nil {
		_, err := c.in.Discard(length)
		return err
	}
	maxPayload := 0
	if links := c.session.d.fetcher.list.Load().all; len(links) > 0 {
		maxPayload = links[0].MaxMessage()
	} else {
		c.session.inbox.abandon()
	}
	c.inPublish = true
	a, err := readPublish(c.in, c.version, first, length, maxPayload)
	c.inPublish = false
	if err == nil {
		c.session.admit(ctx, a)
	}
	return err
}

func (c *connection) readResponse(ctx context.Context, kind byte, length int) error {
	body, err := readBody(c.in, length)
	if err != nil {
		return err
	}
	if kind == packets.PUBREL && len(body) >= 2 && c.session != nil {
		c.session.admit(ctx, arrival{release: true, qos: 2, id: binary.BigEndian.Uint16(body)})
		return nil
	}
	return c.handle(kind, body)
}

func (c *connection) handle(kind byte, body []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var id uint16
	if len(body) >= 2 {
		id = binary.BigEndian.Uint16(body)
	}
	ofQoS2 := kind == packets.PUBREC || kind == packets.PUBCOMP
	switch {
	case kind == packets.PINGRESP:
		c.endPingLocked()
	case kind == packets.DISCONNECT:
		r := decodeReason(kind, body)
		return r.withPause(&disconnectError{r})
	case id == ignoredID && kind == packets.SUBACK:
	case id == callID && (kind == packets.PUBACK || kind == packets.SUBACK || kind == packets.UNSUBACK):
		c.answerCallLocked(kind, body[2:])
	case len(body) >= 2 && (c.qos == 1 && kind == packets.PUBACK || c.qos == 2 && ofQoS2):
		c.acknowledgeLocked(kind, id, decodeReason(kind, body[2:]))
	case len(body) >= 2 && c.persistent && ofQoS2: // of a message from before qos was changed
		if kind == packets.PUBREC {
			c.sendAckLocked(packets.PUBREL, id)
		}
	default:
		return fmt.Errorf("the server sends an unexpected packet of type %d with %d bytes", kind, len(body))
	}
	return nil
}

// acknowledgeLocked ignores an acknowledgement that no message awaits. With QoS 2 a message counts as stored only at
// its PUBCOMP: before the PUBREL, a server may drop it with the session.
func (c *connection) acknowledgeLocked(kind byte, id uint16, r reason) {
	i := slices.IndexFunc(c.flights, func(f flight) bool { return f.id == id })
	if i < 0 || c.flights[i].released != (kind == packets.PUBCOMP) {
		return
	}
	// Responses to later messages must not hide that the oldest gets none, unless its PUBREL is queued behind them.
	if i == 0 || c.flights[0].released {
		c.answeredLocked(i == 0 && kind != packets.PUBREC)
	}
	f := &c.flights[i]
	// A server need not give this reason. MQTT 3.1.1 has none, and mosquitto 2.0 gives it only at QoS 1.
	f.dropped = f.dropped || r.code == codeNoSubscribers && !f.retain
	switch {
	case r.code >= codeFailure && f.released:
		c.resolveLocked(i, forward.Unknown, fmt.Errorf("the server cannot complete a QoS 2 message: %s", r))
	case r.code >= codeFailure:
		c.resolveLocked(i, forward.Refused, r.refusal(c, f.topic))
	case kind == packets.PUBREC:
		f.released = true
		c.sendAckLocked(packets.PUBREL, id)
	default:
		c.resolveLocked(i, forward.Stored, nil)
	}
}

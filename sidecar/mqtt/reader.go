package mqtt

import (
	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/membudget"
)

const (
	maxControlPacket = 72 << 10 // bytes of a packet without a message or filters; the largest will fits
	maxAliases       = 32       // topic aliases of a connection
)

// readPacket reads and handles one packet of an accepted client.
func (c *connection) readPacket(in *input) error {
	if err := c.expect(in, longestHeader); err != nil {
		return err
	}
	h, err := readHeader(in.Reader, c.version)
	if err != nil {
		return err
	}
	c.expectsResponses = c.expectsResponses || !h.atMostOnce()
	if c.bodyLeft = h.length; h.kind == packets.PUBLISH {
		if err = c.readPublish(in, h); err != nil && h.atMostOnce() {
			c.dropUnread()
		}
		return err
	}
	body, lease, err := c.readControl(in, h)
	defer lease.Release()
	if err != nil {
		return err
	}
	switch h.kind {
	case packets.PUBACK, packets.PUBREC, packets.PUBREL, packets.PUBCOMP:
		lease.Release() // PUBREL may wait for the same share
		return c.handleAck(h.kind, body)
	case packets.SUBSCRIBE:
		return c.handleSubscribe(body)
	case packets.UNSUBSCRIBE:
		return c.handleUnsubscribe(body)
	case packets.PINGREQ:
		defer c.pauseReading()()
		_ = c.write(pingResponse)
		return nil
	case packets.DISCONNECT:
		return c.handleDisconnect(body)
	}
	return reasonf(codeProtocolError, "unexpected packet of type %d", h.kind)
}

// readControl reads the body of a packet other than PUBLISH. The caller releases the lease, also after an error.
func (c *connection) readControl(in *input, h header) (body []byte, lease membudget.Lease, err error) {
	name, limit := "control packets", maxControlPacket
	if c.session != nil && (h.kind == packets.SUBSCRIBE || h.kind == packets.UNSUBSCRIBE) { // clients put all their filters into one
		name, limit = "max_packet", max(limit, c.door.o.MaxPacket)
	}
	if h.length > limit {
		return nil, lease, health.OverLimit(name, reasonf(codeTooLarge, "a packet of type %d has %d bytes, and the limit is %d", h.kind, h.length, limit))
	}
	if h.length > smallPacket {
		if lease, err = c.leaseInput(2 * h.length); err != nil {
			return nil, lease, err
		}
	}
	body, err = c.readBody(in, h.length, lease)
	return body, lease, err
}

func (c *connection) leaseInput(size int) (membudget.Lease, error) {
	lease := c.door.o.Budget.Lease(membudget.Input)
	if lease.TryGrow(size) {
		return lease, nil
	}
	defer c.pauseReading()()
	c.inbox.settle() // a connection must hold no memory while it waits for more
	err := lease.Acquire(c.reading, size)
	return lease, err
}

func (c *connection) readPublish(in *input, h header) error {
	if h.length > c.door.o.MaxPacket {
		if !h.atMostOnce() {
			c.door.rejectedMessages.Add(1)
		}
		return health.OverLimit("max_packet", reasonf(codeTooLarge, "a PUBLISH of %d bytes exceeds max_packet (%d)", h.length, c.door.o.MaxPacket))
	}
	return c.inbox.add(c.reading, h.length, func(lease membudget.Lease) (a arrival, err error) {
		body, err := c.readBody(in, h.length, lease)
		if err != nil {
			return a, err
		}
		r, err := decodePublish(c.version, h, body)
		if err != nil {
			return a, err
		}
		a.id, a.Payload, a.QoS, a.retain = r.id, r.payload, h.qos(), h.flags&flagRetain != 0
		if a.Name = c.lastName; a.Name != string(r.name) {
			if a.Name = string(r.name); !wellFormed(a.Name) {
				return a, malformed(h.kind, "the topic is not valid UTF-8")
			} else if len(a.Name) <= mostName {
				c.lastName = a.Name
			}
		}
		if r.properties != nil {
			a.err = a.describe(r.properties)
			a.Name, err = c.resolveAlias(r.properties.TopicAlias, a.Name)
		}
		return a, err
	})
}

// resolveAlias returns the topic of a PUBLISH, and remembers a new alias.
func (c *connection) resolveAlias(alias *uint16, name string) (string, error) {
	switch {
	case alias == nil:
	case *alias == 0 || *alias > maxAliases:
		return "", health.OverLimit("topic aliases", reasonf(codeBadAlias, "topic alias %d is not between 1 and %d", *alias, maxAliases))
	case len(name) > mostName:
		return "", errLongTopic
	case name != "":
		if c.aliases == nil {
			c.aliases = map[uint16]string{}
		}
		c.aliases[*alias] = name
	case c.aliases[*alias] == "":
		return "", reasonf(codeBadAlias, "topic alias %d is not defined", *alias)
	default:
		name = c.aliases[*alias]
	}
	return name, nil
}

func (c *connection) handleAck(kind byte, body []byte) error {
	id, err := decodeID(kind, body)
	if err != nil {
		return err
	}
	failed := c.version == mqtt5 && len(body) > 2 && reasonCode(body[2]) >= codeFailure
	switch {
	case kind == packets.PUBREL:
		return c.inbox.add(c.reading, 0, func(membudget.Lease) (arrival, error) { return arrival{id: id, release: true}, nil })
	case kind != packets.PUBREC || failed:
		state := outcome.Consumed
		if failed {
			state = outcome.Refused
		}
		p := c.session.outbox.complete(id, state)
		if p != nil && failed && kind != packets.PUBCOMP {
			c.door.drops.add(notDelivered, p, c.session.id) // MQTT forbids offering it to another member
		}
		c.door.groups.serve(c.session)
	case !c.session.outbox.release(id):
		defer c.pauseReading()()
		_ = c.write(appendAck(nil, packets.PUBREL, id)) // lets the client free an id that is unknown here
	}
	return nil
}

func (c *connection) handleDisconnect(body []byte) error {
	r, err := decodeDisconnect(c.version, body)
	if err != nil {
		return err
	}
	if seconds := r.Properties.SessionExpiryInterval; seconds != nil {
		if c.expiry == 0 && *seconds > 0 {
			return reason{codeProtocolError, "DISCONNECT sets a session expiry, and CONNECT had none"}
		}
		c.expiry = c.door.grantedExpiry(*seconds)
	}
	if reasonCode(r.ReasonCode) == codeSuccess {
		c.will = nil
	}
	return errDisconnected
}

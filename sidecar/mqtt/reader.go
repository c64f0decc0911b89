package mqtt

import (
	"bytes"
	"context"
	"io"
	"strings"
	"time"

	"github.com/mochi-mqtt/server/v2/packets"

	"github.com/sluicemq/sluice/internal/membudget"
)

const (
	readBuffer  = 8 << 10  // bytes, of each connection
	slabSize    = 16 << 10 // bytes that small packets are cut from
	mostControl = 72 << 10 // bytes of a packet other than PUBLISH; the largest will fits
	mostAliases = 32       // topic aliases of a connection
)

// Read gives mochi the next packet that is its own, and handles those before it. mochi gets one
// packet at a time, so it has dealt with the last when it asks again.
func (c *connection) Read(p []byte) (int, error) {
	if c.forMochi.Len() == 0 {
		c.forMochi = bytes.Buffer{}
	}
	for c.forMochi.Len() == 0 {
		if err := c.readPacket(); err != nil {
			return 0, err
		}
	}
	return c.forMochi.Read(p)
}

func (c *connection) readPacket() error {
	header, err := c.readHeader()
	switch {
	case err != nil:
		return err
	case c.established == (header.Type == packets.Connect):
		return packets.ErrProtocolViolation
	case header.Type == packets.Publish:
		return c.readPublish(header)
	case header.Remaining > mostControl:
		return packets.ErrPacketTooLarge
	}
	body, err := c.readBody(header.Remaining, membudget.Lease{})
	if err != nil {
		return err
	}
	switch header.Type {
	case packets.Puback, packets.Pubrec, packets.Pubrel, packets.Pubcomp:
		return c.takeAck(header.Type, body)
	case packets.Disconnect:
		if len(body) == 0 || body[0] == packets.CodeDisconnect.Code {
			c.will = nil
		}
	case packets.Subscribe, packets.Unsubscribe:
		c.inbox.settle() // they take effect after what was published before them
	}
	header.Encode(&c.forMochi)
	c.forMochi.Write(body)
	return nil
}

func (c *connection) readHeader() (header packets.FixedHeader, err error) {
	const longest = 5
	if c.established {
		if err := c.expect(longest, time.Duration(c.attached.State.Keepalive)*1500*time.Millisecond); err != nil {
			return header, err
		}
	}
	first, err := c.in.ReadByte()
	if err == nil {
		err = header.Decode(first)
	}
	if err == nil {
		header.Remaining, _, err = packets.DecodeLength(c.in)
	}
	return header, err
}

// readBody returns bytes that are never written again: mochi's decoder makes strings of them.
func (c *connection) readBody(n int, lease membudget.Lease) ([]byte, error) {
	if c.established {
		if err := c.expect(n, packetWithin); err != nil {
			return nil, err
		}
	}
	var body []byte
	if n > slabSize/4 || !c.established {
		membudget.Allocate(n, func() { body = make([]byte, n) })
	} else {
		if n > len(c.slab) {
			c.slab = make([]byte, slabSize)
		}
		body, c.slab = c.slab[:n:n], c.slab[n:]
	}
	var in io.Reader = c.in
	if c.in.Buffered() < n {
		watchdog := lease.Watch(c.hangUp)
		defer watchdog.Stop()
		in = watchdog.Reader(in)
	}
	_, err := io.ReadFull(in, body)
	return body, err
}

// expect sets the deadline for n bytes unless they have arrived; within 0 means none.
func (c *connection) expect(n int, within time.Duration) error {
	if c.in.Buffered() >= n {
		return nil
	}
	var deadline time.Time
	if within > 0 {
		deadline = time.Now().Add(within)
	}
	_ = c.SetReadDeadline(deadline)
	return context.Cause(c.reading) // the deadline of a hang-up may just have been replaced
}

func (c *connection) readPublish(header packets.FixedHeader) error {
	if header.Remaining > c.door.o.MaxPacket {
		c.door.refused.Add(1)
		c.door.warn("MQTT packet is over max_packet", "client", c.attached.ID, "bytes", header.Remaining)
		return packets.ErrPacketTooLarge
	}
	return c.inbox.add(c.reading, header.Remaining, func(lease membudget.Lease) (arrival, error) {
		body, err := c.readBody(header.Remaining, lease)
		if err != nil {
			return arrival{}, err
		}
		pk := packets.Packet{FixedHeader: header, ProtocolVersion: c.attached.Properties.ProtocolVersion}
		if err := pk.PublishDecode(body); err != nil {
			return arrival{}, err
		}
		if code := pk.PublishValidate(mostAliases); code != packets.CodeSuccess {
			return arrival{}, code
		}
		if err := c.resolveAlias(&pk); err != nil {
			return arrival{}, err
		}
		a := arrival{id: pk.PacketID, dup: header.Dup}
		a.publication = publication{Name: pk.TopicName, Payload: pk.Payload, QoS: header.Qos, retain: header.Retain}
		a.err = a.describe(&pk.Properties)
		return a, nil
	})
}

func (c *connection) resolveAlias(pk *packets.Packet) error {
	switch alias := pk.Properties.TopicAlias; {
	case alias == 0:
	case len(pk.TopicName) > mostName:
		return packets.ErrTopicNameInvalid
	case pk.TopicName != "":
		c.aliases[alias] = strings.Clone(pk.TopicName)
	case c.aliases[alias] == "":
		return packets.ErrTopicAliasInvalid
	default:
		pk.TopicName = c.aliases[alias]
	}
	return nil
}

func (c *connection) takeAck(kind byte, body []byte) error {
	if len(body) < 2 {
		return packets.ErrMalformedPacketID
	}
	id, refused := uint16(body[0])<<8|uint16(body[1]), len(body) > 2 && body[2] >= packets.ErrUnspecifiedError.Code
	switch {
	case kind == packets.Pubrel:
		return c.inbox.add(c.reading, 0, func(membudget.Lease) (arrival, error) { return arrival{id: id, release: true}, nil })
	case kind == packets.Pubrec && !refused:
		c.tenancy.session.outbox.received(id)
		var release bytes.Buffer
		appendAck(&release, packets.Pubrel, id)
		_, err := c.Write(release.Bytes())
		return err
	}
	c.tenancy.session.outbox.complete(id)
	return nil
}

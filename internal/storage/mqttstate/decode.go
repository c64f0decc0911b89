package mqttstate

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"time"
)

// A decoder applies the bodies of frames to a state. After an error its reads return zero values.
type decoder struct {
	in    *bufio.Reader
	state *state
	// The writer's epoch on this process's clock: without the downtime for sessions, and with it for messages.
	sessionEpoch, messageEpoch time.Time

	remaining int64 // bytes of the body
	err       error
}

// applyBody reads a body of the given size and applies its changes.
func (d *decoder) applyBody(size int64) error {
	for d.remaining = size; d.remaining > 0; {
		c := d.change()
		if d.err != nil {
			return d.err
		}
		d.state.apply(&c)
	}
	return nil
}

func (d *decoder) change() change {
	c := change{kind: kind(d.uint()), session: d.uint()}
	switch c.kind {
	case kindMark, kindPeer:
		c.text = d.string()
	case kindFeed:
		c.name, c.text = d.string(), d.string()
	case kindMessage:
		c.messageID = d.uint()
		c.message = &Message{Name: d.string(), Topic: d.string(), Payload: d.bytes(), Properties: d.bytes(), Expires: d.time(d.messageEpoch)}
	case kindCreate:
		c.name, c.text, c.expiry = d.string(), d.string(), time.Duration(d.uint())
	case kindDelete:
	case kindPresence:
		c.expiry, c.left = time.Duration(d.uint()), d.time(d.sessionEpoch)
	case kindWill:
		c.will = Will{Message: d.message(), Delay: time.Duration(d.uint()), QoS: byte(d.uint()), Retain: d.bool()}
	case kindSubscribe:
		c.subscription = Subscription{Filter: d.string(), Options: byte(d.uint()), Identifier: uint32(d.uint())}
	case kindUnsubscribe:
		c.name = d.string()
	case kindEnqueue:
		c.delivery = d.delivery()
	case kindSent:
		c.delivery = Delivery{ID: DeliveryID(d.uint()), PacketID: uint16(d.uint())}
	case kindReleased, kindDone:
		c.delivery.ID = DeliveryID(d.uint())
	case kindReceipt:
		c.packetID, c.receipt = uint16(d.uint()), d.receipt()
	case kindEndReceive:
		c.packetID = uint16(d.uint())
	default:
		d.reject("unknown kind of change")
	}
	return c
}

func (d *decoder) delivery() Delivery {
	v := Delivery{ID: DeliveryID(d.uint()), Message: d.message(), PacketID: uint16(d.uint()), QoS: byte(d.uint()), Retain: d.bool(), Released: d.bool()}
	for range d.length() {
		v.SubscriptionIDs = append(v.SubscriptionIDs, uint32(d.uint()))
	}
	if v.Message == nil && !v.Released {
		d.reject("delivery without a message")
	}
	return v
}

func (d *decoder) receipt() (r Receipt) {
	r.MessageID, r.Awaits.Topic = d.string(), d.string()
	r.Stage, r.Checksum = Stage(d.uint()), uint32(d.uint())
	r.logOffset, r.Awaits.QueueID, r.Awaits.QueueOffset = int64(d.uint()), int32(d.uint()), int64(d.uint())
	return r
}

// message reads a reference to a message, which may be nil.
func (d *decoder) message() *Message {
	id := d.uint()
	if id == 0 {
		return nil
	}
	m := d.state.messages[id]
	if m == nil {
		d.reject("reference to an unknown message")
	}
	return m
}

// ReadByte implements io.ByteReader for the current body.
func (d *decoder) ReadByte() (b byte, _ error) {
	if d.remaining == 0 {
		d.reject("change exceeds its frame")
	}
	if d.err == nil {
		b, d.err = d.in.ReadByte()
		d.remaining--
	}
	return b, d.err
}

func (d *decoder) uint() uint64 {
	v, err := binary.ReadUvarint(d)
	if err != nil {
		d.reject("number is too large")
		return 0
	}
	return v
}

func (d *decoder) bool() bool { return d.uint() != 0 }

func (d *decoder) length() int64 {
	n := d.uint()
	if n > uint64(d.remaining) {
		d.reject("length exceeds its frame")
		return 0
	}
	return int64(n)
}

func (d *decoder) bytes() []byte {
	n := d.length()
	if n == 0 {
		return nil
	}
	data := make([]byte, n)
	_, d.err = io.ReadFull(d.in, data)
	d.remaining -= n
	return data
}

func (d *decoder) string() string { return string(d.bytes()) }

func (d *decoder) time(epoch time.Time) time.Time {
	if !d.bool() {
		return time.Time{}
	}
	return epoch.Add(time.Duration(d.uint()))
}

// reject records damage, unless there is an earlier error.
func (d *decoder) reject(cause string) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: %s", errDamaged, cause)
	}
}

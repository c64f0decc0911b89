package mqtt

import (
	"sync"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
)

const writeSize = 32 << 10 // bytes that are collected for one write; larger payloads are not copied

// An output is the buffers that a connection borrows while it delivers.
type output struct {
	batch   []delivery
	packets []byte
}

var outputs = sync.Pool{New: func() any { return new(output) }}

// deliverNext is the task that sends one batch from the session's outbox.
func (c *connection) deliverNext() (more bool) {
	out := outputs.Get().(*output)
	defer outputs.Put(out)
	defer c.door.groups.serve(c.session)
	if out.batch = c.session.outbox.take(out.batch[:0], writeSize); len(out.batch) == 0 {
		c.tasks.Done()
		return false
	}
	defer clear(out.batch)
	err := c.checkReadable(out.batch)
	if err == nil {
		err = c.saveInFlight(out.batch)
	}
	if err != nil {
		c.hangUp(err)
		c.session.outbox.detach()
	} else if c.writeBatch(out) != nil {
		c.session.outbox.detach()
	}
	return true
}

// saveInFlight makes the packet ids and releases of a batch durable, so that the same packets are
// retransmitted after a crash. QoS 1 allows duplicates, and so goes on while the disk fails.
func (c *connection) saveInFlight(batch []delivery) error {
	savedQoS := byte(0)
	for i := range batch {
		if d := &batch[i]; d.savedID != 0 || d.qos == 2 && d.shared != nil && d.shared.savedID != 0 {
			savedQoS = max(savedQoS, d.qos)
		}
	}
	switch {
	case savedQoS == 2:
		return c.syncSessions()
	case savedQoS == 1 && c.door.store.Err() == nil:
		_ = c.door.store.Sync(c.storing)
	}
	return nil
}

func (c *connection) writeBatch(out *output) error {
	buf := out.packets[:0]
	for i := range out.batch {
		d, start := &out.batch[i], len(buf)
		if d.released {
			buf = appendAck(buf, packets.PUBREL, d.id)
			continue
		}
		buf = c.appendPublishHead(buf, d)
		switch {
		case !c.accepts(len(buf) - start + len(d.Payload)): // MQTT says to go on as if it had been sent
			buf = buf[:start]
			c.session.outbox.complete(d.id, outcome.Missed)
			c.door.drops.add(notDelivered, d.publication, c.session.id)
		case len(buf)+len(d.Payload) <= writeSize:
			buf = append(buf, d.Payload...)
		default:
			if err := c.write(buf, d.Payload); err != nil {
				return err
			}
			buf = buf[:0]
		}
	}
	out.packets = buf
	err := c.write(buf)
	for i := range out.batch {
		if d := &out.batch[i]; d.qos == 0 && err == nil { // no acknowledgement will come
			d.Command.end(outcome.Consumed)
		}
	}
	return err
}

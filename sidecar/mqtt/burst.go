package mqtt

import (
	"errors"
	"slices"
	"strings"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/sidecar/ingest"
)

// storeNext is the task that stores the next burst of the inbox and responds to it.
func (c *connection) storeNext() (more bool) {
	b, p := c.inbox.take(), publisher{door: c.door, id: c.session.id, client: c.client, version: c.version}
	c.resume(b)
	done := 0
	for done < len(b.arrivals) && c.inbox.fatal == nil {
		if b.arrivals[done].blocked() {
			p.account(b.arrivals[:done])
			return c.postpone(b, done)
		}
		n, err := c.process(&p, b.arrivals[done:], b)
		if done, b.screened, c.inbox.fatal = done+n, b.screened-n, err; err != nil {
			c.hangUp(err)
		}
	}
	c.publish(b.arrivals[done : done+b.screened]) // they get no response, but some may be stored
	p.account(b.arrivals)
	b.retry.reset()
	return c.inbox.done(b)
}

// process stores, publishes and acknowledges the first of the remaining arrivals of b, and returns
// how many. An error ends the connection.
func (c *connection) process(p *publisher, arrivals []arrival, b *burst) (int, error) {
	persistent := c.session.saved != nil
	if b.screened == 0 {
		b.screened = len(c.screen(arrivals))
		if persistent && slices.ContainsFunc(arrivals[:b.screened], func(a arrival) bool { return a.hasReceipt }) {
			if err := c.syncSessions(); err != nil {
				return 0, err
			}
		}
	}
	n := p.store(c.storing, arrivals[:b.retry.nextBatch(b.screened)])
	arrivals = arrivals[:n]
	queued := c.publish(arrivals)
	if queued || persistent && slices.ContainsFunc(arrivals, func(a arrival) bool { return a.QoS == 2 || a.release }) {
		if err := c.syncSessions(); err != nil {
			return n, err
		}
	}
	return n, c.respond(arrivals, b)
}

// screen decides everything that needs no store. It returns the first arrivals, at least one: up to a
// rejection that ends the connection, and before one that depends on the outcome of an earlier one.
func (c *connection) screen(arrivals []arrival) []arrival {
	retaining := 0
	for i := range arrivals {
		a := &arrivals[i]
		if a.release || a.QoS == 2 {
			if r, ok := c.session.receipts[a.id]; ok && r.state == storing {
				return arrivals[:i]
			}
		}
		switch {
		case a.release:
			c.door.endReceipt(c.session, a.id)
		case a.QoS == 2:
			c.screenQoS2(a, &retaining)
		default:
			c.screenPublish(a, &retaining)
		}
		if a.fatal(c.version) {
			return arrivals[:i+1]
		}
	}
	return arrivals
}

// screenPublish routes a message. retaining is the bytes that the burst adds to the retained messages.
func (c *connection) screenPublish(a *arrival, retaining *int) {
	a.isReply = a.err == nil && c.door.o.Reply != nil && strings.HasPrefix(a.Name, replyPrefix)
	if a.isReply {
		return
	}
	if a.err == nil {
		a.err = c.door.route(&a.publication, c.session.id)
	}
	if a.err == nil && a.retain && a.QoS > 0 {
		if adds, ok := c.door.retained.fits(&a.publication, *retaining); ok {
			*retaining += adds
		} else {
			a.err = errRetainedFull
		}
	}
	a.unrouted = a.err == nil && a.Topic == ""
}

// fatal reports whether closing the connection is the only true response. MQTT 3 cannot reject a
// message, no version can report an unknown outcome, and a client of a suspended replica must try the other one.
// A mosquitto bridge with MQTT 3 resends a rejected message after each reconnect, so one without a mapping blocks the bridge.
func (a *arrival) fatal(v version) bool {
	switch {
	case a.err == nil || temporary(a.err):
		return false
	case ingest.IsUnavailable(a.err) || errors.Is(a.err, errReceiveMaximum):
		return true
	}
	return a.QoS > 0 && (v != mqtt5 || mayBeStored(a.err))
}

// publish retains the accepted messages and queues them for subscribers, and takes back the receipts of the
// others. It reports whether an acknowledgement depends on a change of the session store.
func (c *connection) publish(arrivals []arrival) (queued bool) {
	d, mustSave := c.door, false
	for i := range arrivals {
		a := &arrivals[i]
		if !a.forSubscribers() {
			if a.hasReceipt {
				c.settleReceipt(a, false)
			}
			continue
		}
		if a.retain && a.QoS > 0 {
			mustSave = true
			d.retained.set(&a.publication, c.session.id)
		} else if a.retain {
			d.retainIfRoom(&a.publication, c.session.id)
		}
		if a.hasReceipt {
			queued = c.publishOnce(a) || queued
		} else {
			queued = d.fanOut(&a.publication, c.session.sessionKey) || queued
		}
	}
	if mustSave {
		d.saveRetained()
	}
	return queued
}

// publishOnce is fanOut for QoS 2. After a crash, a retransmission repeats all of it or nothing.
func (c *connection) publishOnce(a *arrival) (queued bool) {
	if a.retain && c.session.saved != nil {
		c.door.saveRetained() // before the receipt can say that nothing is left to do
	}
	c.door.store.Atomically(func() {
		queued = c.door.fanOut(&a.publication, c.session.sessionKey)
		c.settleReceipt(a, true)
	})
	return queued
}

// respond sends the acknowledgements in order, up to an error that ends the connection.
func (c *connection) respond(arrivals []arrival, b *burst) (err error) {
	out := b.responses[:0]
	for i := 0; i < len(arrivals) && err == nil; i++ {
		a, kind := &arrivals[i], packets.PUBACK
		if a.QoS == 2 {
			kind = packets.PUBREC
		}
		switch {
		case a.release:
			out = appendAck(out, packets.PUBCOMP, a.id)
		case a.fatal(c.version):
			err, _ = reasonFor(a.err)
		case a.QoS == 0:
		case a.err != nil:
			r, _ := reasonFor(a.err)
			out = c.appendRejection(out, kind, a.id, r)
		case a.awaits == nil:
			out = appendAck(out, kind, a.id)
		default:
			if err = c.send(out, nil); err == nil {
				err = c.send(appendAck(out[:0], kind, a.id), a.awaits)
			}
			out = out[:0]
		}
	}
	b.responses = out
	return errors.Join(err, c.send(out, nil))
}

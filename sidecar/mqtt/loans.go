package mqtt

import (
	"slices"

	"github.com/sluicemq/sluice/internal/storage/mqttstate"
)

// lent reports whether a delivery still belongs to a group, which then accounts for it and saves it.
func (d *delivery) lent() bool { return d.shared != nil && (d.qos < 2 || d.id == 0) }

// canBorrow reports whether the client is connected, is not being hung up, and has capacity for a message of a group.
func (o *outbox) canBorrow() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.conn != nil && o.fromGroups < o.conn.window && o.conn.reading.Err() == nil
}

// borrow queues a message of a group. It reports false if the client has left.
func (o *outbox) borrow(d delivery) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.conn == nil {
		return false
	}
	o.waiting, o.fromGroups = append(o.waiting, d), o.fromGroups+1
	o.startLocked()
	return true
}

// sendLentLocked gives a lent delivery of QoS 1 or 2 its packet id. At QoS 2 that ends the loan.
func (o *outbox) sendLentLocked(d *delivery) {
	m := d.shared
	if d.dup = m.sentTo == o && o.indexLocked(m.packetID) < 0; d.dup {
		d.id = m.packetID
	} else {
		d.id = o.freeIDLocked()
	}
	if m.sentTo, m.packetID = o, d.id; d.qos == 2 {
		size := int64(d.size())
		m.group.charge(-size)
		o.chargeLocked(size)
		d.savedID = mqttstate.Transfer(m.group.saved.Load(), m.savedID, o.saved, d.savedForm())
	}
}

// endLoans removes and returns the lent messages.
func (o *outbox) endLoans() (returned []*sharedMessage) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.fromGroups == 0 {
		return nil
	}
	lent := func(d delivery) bool {
		if d.lent() {
			returned = append(returned, d.shared)
		}
		return d.lent()
	}
	o.inFlight, o.waiting = slices.DeleteFunc(o.inFlight, lent), slices.DeleteFunc(o.waiting, lent)
	o.fromGroups -= len(returned)
	return returned
}

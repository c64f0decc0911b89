package mqttstate

import "time"

// A kind is the first byte of a stored change.
type kind byte

const (
	kindMark kind = iota + 1
	kindFeed
	kindMessage
	kindCreate
	kindDelete
	kindPresence
	kindWill
	kindSubscribe
	kindUnsubscribe
	kindEnqueue
	kindSent
	kindReleased
	kindDone
	kindReceipt
	kindEndReceive
	kindPeer
)

// A change is one step from a state to the next. encoder.add shows which fields each kind uses.
type change struct {
	kind         kind
	session      uint64
	name, text   string
	expiry       time.Duration
	left         time.Time
	messageID    uint64
	message      *Message
	will         Will
	subscription Subscription
	delivery     Delivery
	packetID     uint16
	receipt      Receipt
}

// referencedMessage returns the message that c adds to a session, or nil.
func (c *change) referencedMessage() *Message {
	if c.kind == kindWill {
		return c.will.Message
	}
	return c.delivery.Message
}

package mqttstate

import "time"

// A Message is the content of a PUBLISH. Enqueue the same pointer for every subscriber: it is then written
// once. The store shares its bytes, so a Message must not be changed or copied after its first use.
type Message struct {
	Name       string // the MQTT topic
	Topic      string // the local topic
	Payload    []byte
	Properties []byte    // in an encoding of the caller's choice
	Expires    time.Time // zero: never

	// Store.mu guards these.
	id   uint64
	refs int
}

// A Subscription is a topic filter with its options.
type Subscription struct {
	Filter     string // including any $share prefix
	Options    byte   // as in an MQTT 5 SUBSCRIBE
	Identifier uint32 // 0: none
}

// A DeliveryID identifies a Delivery. Later deliveries have higher ids.
type DeliveryID uint64

// A Delivery is a message that a subscriber has yet to acknowledge. It costs the store about 100 bytes of memory.
type Delivery struct {
	ID              DeliveryID // assigned by Enqueue
	Message         *Message   // nil once Released
	SubscriptionIDs []uint32
	PacketID        uint16 // 0 until Sent
	QoS             byte
	Retain          bool
	Released        bool // PUBREC has arrived; PUBREL is due
}

// A Will is a session's will message.
type Will struct {
	Message *Message
	Delay   time.Duration
	QoS     byte
	Retain  bool
}

// A Stage says how far an inbound QoS 2 message has come.
type Stage byte

// The stages of a Receipt.
const (
	Intended  Stage = iota // it must be stored, delivered and acknowledged
	Stored                 // it is in the spool, and must be delivered and acknowledged
	Delivered              // it must only be acknowledged
)

// A Location is a message's place in the spool.
type Location struct {
	Topic       string
	QueueID     int32
	QueueOffset int64
}

// A Receipt is the state of an inbound QoS 2 packet id, from PUBLISH until PUBREL.
// It costs the store about 150 bytes of memory.
type Receipt struct {
	Stage     Stage
	Checksum  uint32   // as given to BeginReceive
	MessageID string   // while Intended: the unique key with which the message must be stored
	Awaits    Location // zero unless PUBREC must wait until an upstream has that message

	logOffset int64 // while Intended: the message is stored at or after this offset
}

// Restored is the state that Open has read. The store keeps no reference to its slices and maps.
type Restored struct {
	Sessions []RestoredSession // sorted by client id
	// Feeds has the positions from SetFeed by topic. After a power cut one may lie beyond the end of its
	// topic. The store forgets a position unless SetFeed is called again before Run.
	Feeds map[string]string
	// Damage, if not nil, says why all sessions were discarded. The caller must report the loss.
	Damage error
}

// A RestoredSession is a session with its content. The caller ends expired sessions and drops expired messages.
type RestoredSession struct {
	Session        *Session
	ClientID, User string
	Peer           string // see SetPeer
	Expiry         time.Duration
	Left           time.Time // when the client disconnected; the time of Open if it was connected
	Will           *Will     // nil if there is none
	Subscriptions  []Subscription
	Deliveries     []Delivery // oldest first
	Receipts       map[uint16]Receipt
	LastPacketID   uint16 // given to Sent; 0 if unknown
}

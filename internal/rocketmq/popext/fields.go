// Package popext names the ext fields that a gRPC or HTTP endpoint adds to requests of the pop family, so that the broker
// keeps all state of its consumers. Apache's brokers and earlier releases ignore them. Durations are in ms.
package popext

const (
	// Client is a client id. A pop with it ignores its invisible time: the messages stay invisible while the
	// client's lease lasts. A notification with it renews that lease, and subscribes the group to the topic.
	Client = "SLUICE_CLIENT"
	// Broken, beside Client, is how long ago the client's connection has last broken. The earlier deliveries may not have
	// reached it, so only their acknowledgements renew them. The same holds once the connection of their pop has closed,
	// or has not named the client for a minute.
	Broken = "SLUICE_BROKEN"
	// EndLease makes such a notification end the lease instead, so long after its last renewal. Its connection may then close.
	EndLease = "SLUICE_END_LEASE"
	// Age is how long ago a group subscribed to the topic. In a pop or notification, it gives a group without
	// offsets a start that is not later than that. The response to a subscription has the broker's own value.
	Age = "SLUICE_AGE"
	// Strict makes an acknowledgement fail if the message may be delivered again, and a change of the invisible
	// time if it has no effect. It is also the remark of an acknowledgement that has passed this check.
	Strict = "SLUICE_STRICT"
	// MoreOffsets has further offsets of the same pop and queue, each followed by a space. If a strict acknowledgement
	// succeeds, the broker goes on with these, and its response has one byte for each: Acknowledged or Expired.
	// It stops before an offset that fails for another cause.
	MoreOffsets = "SLUICE_MORE_OFFSETS"
	// Unsent says that a change of the invisible time returns a message whose response could not be written. It
	// fails if the pop has been repeated since, because the consumer may then have the message.
	Unsent = "SLUICE_UNSENT"
)

// The results for MoreOffsets.
const (
	Acknowledged = 'a'
	Expired      = 'e'
)

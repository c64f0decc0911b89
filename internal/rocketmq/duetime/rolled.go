package duetime

import "github.com/sluicemq/sluice/protocol/message"

// PropertyRolledFrom has the queue offset of the waiting message that a copy at the log's end replaces. It tells the
// timer that all messages up to there are gone, so it is neither taken from clients nor delivered.
const PropertyRolledFrom = "TIMER_ROLL_FROM"

// Unrolled returns the properties of a record for another store, where that offset is another message's.
func Unrolled(properties []byte) []byte {
	if _, rolled := message.Property(properties, PropertyRolledFrom); !rolled {
		return properties
	}
	return message.AppendPropertiesIf(nil, properties, func(name []byte) bool {
		return string(name) != PropertyRolledFrom && string(name) != message.PropertyTimerRollTimes
	})
}

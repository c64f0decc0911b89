package delay

import (
	"maps"
	"math"

	"github.com/sluicemq/sluice/protocol/message"
)

// recalls are the messages not to be delivered, as far as their time has come or the recall
// is too new to be in the timer log: for all others it is found there in time.
type recalls map[string]recalled

// recalled says which messages with a key are meant: those due at a time, of lower queue offsets.
type recalled struct{ due, below int64 }

// recallKey is how a recall names a message.
func recallKey(topic, uniqueKey []byte) string { return string(topic) + "+" + string(uniqueKey) }

// add notes what a message of the queue takes back whose time has come: the one that it
// names, or the copies of itself that Apache's broker has left.
func (r recalls) add(props []byte, offset, due int64) {
	if key, ok := message.Property(props, message.PropertyTimerDeleteUniqueKey); ok {
		r[string(key)] = recalled{due, math.MaxInt64}
		return
	}
	topic, _ := message.Property(props, message.PropertyRealTopic)
	key, _ := message.Property(props, message.PropertyUniqueKey)
	r[recallKey(topic, key)] = recalled{due, offset}
}

// has tells whether a message due at a time was taken back.
func (r recalls) has(m *message.Message, due int64) bool {
	if len(r) == 0 {
		return false
	}
	topic, _ := message.Property(m.Properties, message.PropertyRealTopic)
	key, _ := message.Property(m.Properties, message.PropertyUniqueKey)
	for _, name := range []string{recallKey(topic, key), string(key)} { // older brokers write the key alone
		if at, ok := r[name]; ok && at.due == due && m.QueueOffset < at.below {
			return true
		}
	}
	return false
}

// forget drops those whose time is over.
func (r recalls) forget(before int64) {
	maps.DeleteFunc(r, func(_ string, at recalled) bool { return at.due < before })
}

package lanes

import (
	"hash/maphash"
	"slices"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/streams"
)

// mostKeys is how many keys of a latest-wins queue may be ahead of its backlog. The batch that
// reaches the number is still sent.
const mostKeys = 4096

// A keySource says where the messages of a latest-wins queue have their keys.
type keySource struct {
	property string
	field    bodyfield.Path // if set, it counts instead: a RocketMQ producer's sharding key may be the same for several devices
}

func keySourceOf(p *streams.Policy) keySource { return keySource{p.OrderingKey, p.KeyField} }

func (k keySource) of(m *message.Message) []byte { return k.ofContent(m.Properties, bodyfield.Of(m)) }

// ofContent returns a message's key, which is empty if it has none. Equal keys of different edges differ.
func (k keySource) ofContent(properties []byte, body bodyfield.Body) []byte {
	var key []byte
	if k.field != "" {
		key = body.Field(k.field).Text()
	} else {
		key, _ = message.Property(properties, k.property)
	}
	if edge := origin.Of(properties); len(edge) > 0 && len(key) > 0 {
		return slices.Concat(edge, []byte{0x02}, key)
	}
	return key
}

// newest has, for each of some keys, the offset of its newest message. A mistake here
// would cost a key its last value, so the hash has 128 bits and seeds that nobody knows.
type newest map[[2]uint64]int64

var keySeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func hashKey(key []byte) [2]uint64 {
	return [2]uint64{maphash.Bytes(keySeeds[0], key), maphash.Bytes(keySeeds[1], key)}
}

// note passes over messages without a key: they take nobody's place.
func (n newest) note(key []byte, offset int64) {
	if len(key) > 0 {
		h := hashKey(key)
		n[h] = max(n[h], offset)
	}
}

func (n newest) supersedes(key []byte, offset int64) bool { return n[hashKey(key)] > offset }

func (n newest) full() bool { return len(n) >= mostKeys }

// valueID is equal for messages that can stand in for each other. They have the same key, and go on the same terms: a
// later one that is delayed, expires sooner or is not retained would not replace the earlier one. ok is false for a
// message without a key, a request and a reply.
func (k keySource) valueID(properties []byte, body bodyfield.Body) (id [2]uint64, ok bool) {
	key := k.ofContent(properties, body)
	if len(key) == 0 || awaited(properties) {
		return id, false
	}
	id = hashKey(key)
	message.EachProperty(properties, func(name, value []byte) bool {
		switch string(name) {
		case mqttprops.Retain, mqttprops.Expiry, outcome.PropertyTTL, duetime.PropertyNotBefore, message.PropertyDelay,
			message.PropertyTimerDelaySeconds, message.PropertyTimerDelayMillis, message.PropertyTimerDeliverMillis:
			id[0] += maphash.Comparable(keySeeds[0], [2]string{string(name), string(value)})
		}
		return true
	})
	return id, true
}

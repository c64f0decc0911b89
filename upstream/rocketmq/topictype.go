package rocketmq

import "github.com/sluicemq/sluice/protocol/message"

// A topicType is the message type of an upstream topic. Apache's proxy derives a type from the
// properties of each send request and rejects the request if the topic has another. It has no
// request that returns the type, so a sender learns it from the first rejection.
type topicType string

const (
	typeNormal      topicType = "NORMAL"
	typeFIFO        topicType = "FIFO"
	typeDelay       topicType = "DELAY"
	typeTransaction topicType = "TRANSACTION"
	typePriority    topicType = "PRIORITY"
)

// typeMarkers has the property that gives a batch request each type. A broker behind a proxy
// neither acts on these values nor copies them to the messages of the batch.
// The proxy's check therefore does not keep a message without an ordering key out of a FIFO topic.
var typeMarkers = map[topicType]struct{ name, value string }{
	typeNormal:      {},
	typeFIFO:        {message.PropertyShardingKey, "batch"},
	typeDelay:       {message.PropertyDelay, "0"},
	typeTransaction: {message.PropertyTransactionPrepared, "true"},
	typePriority:    {message.PropertyPriority, "0"},
}

func (t topicType) known() bool {
	_, ok := typeMarkers[t]
	return ok
}

// appendMarker adds the property for t, if it needs one, to the properties of a batch request.
func (t topicType) appendMarker(properties []byte) []byte {
	if marker := typeMarkers[t]; marker.name != "" {
		return message.AppendProperty(properties, marker.name, marker.value)
	}
	return properties
}

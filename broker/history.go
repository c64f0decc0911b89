package broker

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol/message"
)

// restoreHistory gives a message that enters its topic the properties by which Apache's broker shows
// consumers that it was delayed by a level or committed. They are missing while a message is in
// transit, because a broker that receives DELAY or TRAN_MSG diverts the message again.
//
// A sidecar keeps duetime.PropertyLevel beside DELAY, which tells its forwarders that the delay is over.
// Properties that would become too long stay unchanged.
func (s *staging) restoreHistory(m *message.Message, t *traits, o *stageOptions) {
	relayed := t.forwarded || o.conn == nil || len(o.extra) > 0
	committed := relayed && !t.markedHalf && t.transactionID != nil && bytes.Equal(t.transactionID, t.keys.Unique)
	waited := t.keptLevel != nil && !t.leveled && isLevel(t.keptLevel)
	if !committed && !waited || message.IsSystemTopic(m.Topic) {
		return
	}
	props := slices.Clip(m.Properties)
	if waited {
		props = message.AppendPropertiesIf(nil, props, func(name []byte) bool {
			return string(name) != message.PropertyDelay && (s.delays.forward || string(name) != duetime.PropertyLevel)
		})
		props = message.AppendProperty(props, message.PropertyDelay, string(t.keptLevel))
	}
	if committed {
		props = message.AppendProperty(props, message.PropertyTransactionPrepared, "true")
	}
	if waited && !t.diverted {
		props = message.AppendProperty(props, message.PropertyRealTopic, m.Topic)
		props = message.AppendProperty(props, message.PropertyRealQueueID, strconv.Itoa(int(m.QueueID)))
	}
	if len(props) <= max(len(m.Properties), message.MaxPropertiesLen-message.CRCSuffixLen) {
		m.Properties = props
	}
}

func isLevel(text []byte) bool {
	level, err := strconv.Atoi(string(text))
	return err == nil && level > 0 && level <= message.MaxDelayLevels
}

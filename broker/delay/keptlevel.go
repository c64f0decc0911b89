package delay

import (
	"strconv"

	"github.com/sluicemq/sluice/internal/duetime"
	"github.com/sluicemq/sluice/protocol/message"
)

// appendLevel appends props to dst, with level in duetime.PropertyLevel and without DELAY.
func appendLevel(dst, props []byte, level int) []byte {
	dst = message.AppendPropertiesIf(dst, props, notLevel)
	return message.AppendProperty(dst, duetime.PropertyLevel, strconv.Itoa(level))
}

func notLevel(name []byte) bool {
	return string(name) != message.PropertyDelay && string(name) != duetime.PropertyLevel
}

// RestoreLevel gives a message that has waited its property DELAY back, which Apache's broker shows
// to consumers. The result must not pass through SetAside, where it would wait again.
func RestoreLevel(m *message.Message) {
	if level, ok := m.Property(duetime.PropertyLevel); ok {
		m.Properties = message.AppendProperty(message.AppendPropertiesIf(nil, m.Properties, notLevel), message.PropertyDelay, level)
	}
}

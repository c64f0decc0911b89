package delay

import (
	"strconv"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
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

package mqttprops

import (
	"errors"
	"math"
	"strings"
)

// MaxString is the most bytes that a string of MQTT has.
const MaxString = math.MaxUint16

// CheckTopic returns why MQTT does not allow a message to have a topic, or nil.
func CheckTopic(topic string) error {
	switch {
	case topic == "":
		return errors.New("an MQTT topic must not be empty")
	case len(topic) > MaxString:
		return errors.New("an MQTT topic has at most 65535 bytes")
	case strings.ContainsAny(topic, "+#"):
		return errors.New("an MQTT topic must not contain the wildcards + and #")
	case !Plain(topic):
		return errors.New("an MQTT topic must be UTF-8 without control characters and noncharacters")
	}
	return nil
}

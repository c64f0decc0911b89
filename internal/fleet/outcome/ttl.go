package outcome

import (
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/text/timespan"
	"github.com/sluicemq/sluice/protocol/message"
)

// PropertyTTL is the time to live of a command, such as "90s".
const PropertyTTL = "SLUICE_TTL"

// Lapsed stands for a time to live that ParseTTL rejects. Its sender has wanted a limit, so the message counts as expired.
const Lapsed time.Duration = -1

// ParseTTL returns the duration in a value of PropertyTTL.
func ParseTTL(text string) (time.Duration, error) {
	ttl, err := timespan.Parse(text)
	if err != nil || ttl <= 0 {
		return Lapsed, fmt.Errorf("the time to live %.64q is not a positive duration with a unit, such as 90s or 10m, or it is too long", text)
	}
	return ttl, nil
}

// TimeToLive returns the shorter of PropertyTTL and the timeout of a request. It is 0 if a message has neither, and may be Lapsed.
func TimeToLive(props map[string]string) (ttl time.Duration) {
	if text := props[PropertyTTL]; text != "" {
		ttl, _ = ParseTTL(text)
	}
	timeout, err := ParseTTL(RequestTimeout(props)) // Apache's Go client writes 0 for less than a second
	if err == nil && (ttl == 0 || timeout < ttl) {
		return timeout
	}
	return ttl
}

// IsOver reports whether a result of TimeToLive has ended at an age.
func IsOver(ttl, age time.Duration) bool { return ttl == Lapsed || ttl > 0 && age >= ttl }

// RequestTimeout returns RocketMQ's property TTL with its unit. That is milliseconds, except in the requests of
// Apache's Go client. Only these have a UUID as the correlation id, and zeros for Java's class loader in the unique key.
func RequestTimeout(props map[string]string) string {
	const uuidLen, keyLen = 36, 32
	key := props[message.PropertyUniqueKey]
	if len(props[message.PropertyCorrelationID]) == uuidLen && len(key) == keyLen && key[12:20] == "00000000" {
		return props[message.PropertyTTL] + "s"
	}
	return props[message.PropertyTTL] + "ms"
}

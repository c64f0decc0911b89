// Package expiry decides whether a command, which is a message that a downlink has stored, has outlived its time to live.
//
// The record itself says how much time was left and when, so the rule also holds for the copies that retries make, and after a crash.
package expiry

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/text/timespan"
	"github.com/sluicemq/sluice/protocol/message"
)

// Properties of a command.
const (
	PropertyTTL     = "SLUICE_TTL"     // what was left of the time to live when it was fetched
	PropertyFetched = "SLUICE_FETCHED" // that moment; see stamp
)

// A Command is all that a Judge needs of a message. The zero value never expires.
type Command struct {
	Upstream  string        `json:"upstream"`
	Topic     string        `json:"topic"` // in which the downlink has stored it
	LogOffset int64         `json:"offset"`
	TTL       time.Duration `json:"ttl"`
	Fetched   string        `json:"fetched,omitempty"` // earlier releases stored none
}

// Of describes a record with its own time to live. It returns the zero value, without an allocation, unless that is a command
// or a retry of one. A consumer group's dead letters stay readable.
func Of[T string | []byte](topic T, logOffset int64, properties []byte) Command {
	if !bytes.Contains(properties, []byte(origin.PropertyFrom)) {
		return Command{}
	}
	value := func(name string) string {
		text, _ := message.Property(properties, name)
		return string(text)
	}
	c := Command{Upstream: value(origin.PropertyFrom), Topic: string(topic), LogOffset: logOffset, Fetched: value(PropertyFetched)}
	if strings.HasPrefix(c.Topic, message.RetryPrefix) {
		c.Topic = value(message.PropertyRetryTopic)
	}
	if c.Upstream == "" || strings.HasPrefix(c.Topic, message.DeadLetterPrefix) {
		return Command{}
	}
	c.TTL = parseTTL(value(PropertyTTL))
	return c
}

// parseTTL returns 0 for a text that sets no limit.
func parseTTL(text string) time.Duration {
	if text == "" {
		return 0
	}
	ttl, err := timespan.Parse(text)
	if err != nil {
		return 0
	}
	return max(ttl, 0)
}

// A stamp is a moment by both clocks, written as "BOOT:UPTIME:DATE" in milliseconds.
type stamp struct {
	boot   string
	uptime time.Duration
	date   time.Time
}

func (s stamp) String() string {
	return fmt.Sprintf("%s:%d:%d", s.boot, s.uptime.Milliseconds(), s.date.UnixMilli())
}

// parseStamp returns the zero value for a malformed text.
func parseStamp(text string) stamp {
	const uptimeBits = 43 // these milliseconds fit a time.Duration
	boot, rest, _ := strings.Cut(text, ":")
	uptimeText, dateText, _ := strings.Cut(rest, ":")
	uptime, uptimeErr := strconv.ParseInt(uptimeText, 10, uptimeBits)
	date, dateErr := strconv.ParseInt(dateText, 10, 64)
	if uptimeErr != nil || dateErr != nil {
		return stamp{}
	}
	return stamp{boot, time.Duration(uptime) * time.Millisecond, time.UnixMilli(date)}
}

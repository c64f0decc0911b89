package expiry

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/protocol/message"
)

const day = 24 * time.Hour

func TestAgeOfACommand(t *testing.T) {
	for name, c := range map[string]struct {
		before, after, passed, residence time.Duration // the first two say how far the clock is ahead
		reboot, expired                  bool
	}{
		"step forward":          {after: day, passed: 9 * time.Minute},
		"step back":             {after: -day, passed: 10 * time.Minute, expired: true},
		"short reboot":          {reboot: true, passed: time.Minute},
		"switched off":          {reboot: true, passed: 2 * day, expired: true},
		"at the last shutdown":  {reboot: true, passed: 2 * day, after: -2 * day},
		"always ahead":          {reboot: true, before: day, after: day, passed: time.Minute},
		"was behind":            {reboot: true, before: -day, passed: time.Minute},
		"was unset, and off":    {reboot: true, before: -9000 * day, passed: day, expired: true},
		"is unset, and runs on": {reboot: true, after: -9000 * day, residence: time.Hour, expired: true},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			var host hostclock.Host
			host.Set(c.before)
			counted := 0
			j := Judge{Clock: host.Boot(), Residence: func(int64) time.Duration { return c.residence }, Count: func(string, string) { counted++ }}
			command := Command{TTL: 10 * time.Minute, Fetched: j.Stamp("t", 10*time.Minute, time.Now())}
			time.Sleep(c.passed)
			if c.reboot {
				j.Clock = host.Boot()
			}
			host.Set(c.after)
			j.Withholds(command)
			if j.Withholds(command) != c.expired || (counted == 1) != c.expired {
				t.Errorf("%s: %v old and counted %d times, want expired %t", name, j.age(command), counted, c.expired)
			}
		})
	}
}

func TestShortestTimeToLiveCounts(t *testing.T) {
	j := Judge{StreamTTL: func(topic string) time.Duration { return map[string]time.Duration{"t": time.Hour}[topic] }}
	for _, c := range []struct {
		topic, from, ttl string
		want             time.Duration
	}{
		{"t", "core", "1m", time.Minute}, {"t", "core", "2h", time.Hour}, {"t", "core", "junk", time.Hour}, {"t", "", "1m", 0},
		{"u", "core", "2h", 2 * time.Hour}, {"u", "core", "", 0}, {"%RETRY%g", "core", "", time.Hour}, {"%DLQ%g", "core", "1m", 0},
	} {
		var m message.Message
		m.SetProperty(origin.PropertyFrom, c.from)
		m.SetProperty(PropertyTTL, c.ttl)
		m.SetProperty(message.PropertyRetryTopic, "t")
		got := j.WithStream(Of(c.topic, 0, m.Properties)).TTL
		if got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func FuzzStamp(f *testing.F) {
	f.Add("boot:12:1800000000000")
	f.Add(":9223372036854775807:-1")
	f.Fuzz(func(t *testing.T, text string) {
		s := parseStamp(text)
		if parseStamp(s.String()).String() != s.String() {
			t.Errorf("%q changes when it is read again", s)
		}
	})
}

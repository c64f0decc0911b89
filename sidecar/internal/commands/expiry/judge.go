package expiry

import (
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
)

// maxCounted bounds the commands that are remembered as counted. Beyond it, a second reader counts them again.
const maxCounted = 16 << 10

// A Judge applies the times to live of one sidecar. Its methods may be called concurrently. For a nil Judge nothing expires.
type Judge struct {
	Clock     *clock.Clock
	Residence func(logOffset int64) time.Duration // how long a record has been in the log, by clock.Age.Longest
	StreamTTL func(topic string) time.Duration
	Count     func(upstream, topic string) // is told once of each command that is withheld

	mu      sync.Mutex
	counted map[int64]bool // by log offset
}

// Stamp returns PropertyFetched for a command that is about to be stored, or "" if it has no time to live.
// Its date is the later one of this host's and the upstream's, so that one wrong clock cannot make the command older.
func (j *Judge) Stamp(topic string, left time.Duration, upstreamNow time.Time) string {
	if j == nil || left <= 0 && j.StreamTTL(topic) == 0 {
		return ""
	}
	now := j.Clock.Read()
	return stamp{now.Boot, now.Uptime, time.UnixMilli(max(now.BestTime().UnixMilli(), upstreamNow.UnixMilli()))}.String()
}

// WithStream returns c with the shorter of its own time to live and its stream's, or the zero value if it has neither.
func (j *Judge) WithStream(c Command) Command {
	if j == nil || c.Upstream == "" {
		return Command{}
	}
	ttl := j.StreamTTL(c.Topic)
	switch {
	case ttl == 0 && c.TTL == 0:
		return Command{}
	case c.TTL == 0, ttl > 0 && ttl < c.TTL:
		c.TTL = ttl
	}
	return c
}

// Expired reports whether the time to live of c is over. After a reboot, setting the clock can change the result either way.
func (j *Judge) Expired(c Command) bool { return j != nil && c.TTL > 0 && j.age(c) >= c.TTL }

// age is exact within a boot. Otherwise both sources may say too little: the log knows nothing of the time before a retry
// or since its last save, and the dates nothing of a clock that is behind.
func (j *Judge) age(c Command) time.Duration {
	now, fetched := j.Clock.Read(), parseStamp(c.Fetched)
	if fetched.boot == now.Boot {
		return now.Uptime - fetched.uptime
	}
	age := j.Residence(c.LogOffset)
	if clock.IsSet(fetched.date) {
		age = max(age, now.BestTime().Sub(fetched.date))
	}
	return age
}

// Withholds is Expired for a reader that skips an expired command, which is counted.
func (j *Judge) Withholds(c Command) bool {
	expired := j.Expired(c)
	if expired && j.remember(c.LogOffset) {
		j.Count(c.Upstream, c.Topic)
	}
	return expired
}

func (j *Judge) remember(logOffset int64) (isNew bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.counted[logOffset] {
		return false
	}
	if j.counted == nil || len(j.counted) == maxCounted {
		j.counted = map[int64]bool{}
	}
	j.counted[logOffset] = true
	return true
}

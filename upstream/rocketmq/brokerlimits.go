package rocketmq

import (
	"sync"
	"time"
)

// Learned limits expire, because an operator may reconfigure or replace a broker.
const (
	limitLifetime = 10 * time.Minute
	// maxBodyLifetime is short, because this limit produces dead letters without a request.
	maxBodyLifetime = time.Minute
	// versionLifetime is shorter than a broker's restart.
	versionLifetime = 5 * time.Second
)

// firstTimerVersion is the protocol version of Apache RocketMQ 5.0.0. Older brokers accept timer
// properties, ignore them and deliver the message at once.
const firstTimerVersion = 413

// learned is a value that is valid until a deadline.
type learned[T any] struct {
	value T
	until time.Time
}

func learn[T any](value T, lifetime time.Duration) learned[T] {
	return learned[T]{value, time.Now().Add(lifetime)}
}

func (l learned[T]) valid() bool { return time.Now().Before(l.until) }

// or returns the value while it is valid, and fallback otherwise.
func (l learned[T]) or(fallback T) T {
	if l.valid() {
		return l.value
	}
	return fallback
}

// brokerLimits is what responses to plain sends have shown about one broker.
type brokerLimits struct {
	version  learned[int32]
	maxBody  learned[int]           // bytes of a message body
	maxBatch learned[int]           // bytes of a batch body
	maxDelay learned[time.Duration] // 0 if the broker has no timers
}

// limitTable holds the limits of each broker by name, since a proxy serves many at one address.
// It is safe for concurrent use.
type limitTable struct {
	mu      sync.Mutex
	brokers map[string]brokerLimits
}

func (t *limitTable) get(broker string) brokerLimits {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.brokers[broker]
}

func (t *limitTable) update(broker string, change func(*brokerLimits)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.brokers == nil {
		t.brokers = map[string]brokerLimits{}
	}
	l := t.brokers[broker]
	change(&l)
	t.brokers[broker] = l
}

// observeVersion records the protocol version in a response.
func (t *limitTable) observeVersion(broker string, version int32) {
	t.update(broker, func(l *brokerLimits) {
		if version < firstTimerVersion {
			l.maxDelay = learn(time.Duration(0), limitLifetime)
		} else if l.version.value < firstTimerVersion {
			l.maxDelay = learned[time.Duration]{} // upgraded
		}
		l.version = learn(version, versionLifetime)
	})
}

// delaysLimited reports whether some broker is known to have no timers or has rejected a due time.
func (t *limitTable) delaysLimited() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.brokers {
		if l.maxDelay.valid() {
			return true
		}
	}
	return false
}

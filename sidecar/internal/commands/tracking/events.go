package tracking

import (
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol/message"
)

// The states in Source.Readers.
const (
	served      = outcome.Stored
	returned    = outcome.Waiting // the group has passed it without an acknowledgement
	servedAgain = outcome.Consumed
)

const (
	// noGroup stands for the readers that have no position: MQTT subscribers, and HTTP readers without a group.
	noGroup    = ""
	maxReaders = 256
)

// update calls change under the lock, if a stamp is that of an open command.
func (t *Tracker) update(stamp Stamp, change func(*Source, span)) {
	if t == nil || stamp == "" {
		return
	}
	at, ok := stamp.parse()
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.content.Sources[at.source]; ok && s != nil && s.isOpenLocked(at) {
		change(s, at)
		t.events.Notify()
	}
}

// followsLocked reports whether the ranges have the state of a command.
func (s *Source) followsLocked(at span) bool {
	current := at.generation == s.Generation || (at.generation == s.Generation-1 && at.to <= s.Rewound)
	return at.source == s.id && current && at.from >= s.Forgotten
}

func (s *Source) isOpenLocked(at span) bool {
	return s.followsLocked(at) && !s.Ranges.At(at.to-1).Final()
}

func (t *Tracker) setReader(stamp Stamp, group string, state outcome.State) {
	t.update(stamp, func(s *Source, at span) {
		if s.Readers == nil {
			s.Readers = map[string]outcome.Ranges{}
		}
		if read, known := s.Readers[group]; known || len(s.Readers) < maxReaders {
			s.Readers[strings.Clone(group)] = read.With(at.from, at.to, state)
			t.saver.Changed()
		}
	})
}

// Follows implements outcome.Observer.
func (t *Tracker) Follows(topic string) bool {
	topics := t.topics.Load()
	return topics != nil && ((*topics)[topic] || strings.HasPrefix(topic, message.RetryPrefix))
}

// Reads implements outcome.Observer.
func (t *Tracker) Reads(group, topic string, filtered bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.content.Sources {
		switch _, known := s.Unfiltered[group]; {
		case s.Topic != topic:
		case filtered && known:
			delete(s.Unfiltered, group)
			t.saver.Changed()
		case !filtered && !known && len(s.Unfiltered) < maxReaders:
			if s.Unfiltered == nil {
				s.Unfiltered = map[string]int64{}
			}
			s.Unfiltered[strings.Clone(group)] = s.Next
			t.saver.Changed()
		}
	}
}

// Served implements outcome.Observer. Without a group it is Acknowledged.
func (t *Tracker) Served(group, topic string, properties []byte) {
	stamp, state := StampOf(properties), served
	if stamp != "" && strings.HasPrefix(topic, message.RetryPrefix) {
		t.retries.Add(1)
		state = servedAgain
	}
	t.setReader(stamp, group, state)
}

// Returned implements outcome.Observer.
func (t *Tracker) Returned(group, topic string, properties []byte) {
	if strings.HasPrefix(topic, message.DeadLetterPrefix) {
		t.End(StampOf(properties), outcome.Refused)
	} else {
		t.setReader(StampOf(properties), group, returned)
	}
}

// Acknowledged records that a reader without a position has a command.
func (t *Tracker) Acknowledged(stamp Stamp) { t.setReader(stamp, noGroup, served) }

// End gives a final state to a command that the downlink skips, or that one of its consumers will never acknowledge.
func (t *Tracker) End(stamp Stamp, state outcome.State) {
	t.update(stamp, func(s *Source, at span) { s.setLocked(at.from, at.to, state) })
}

// Withheld records that a reader has skipped the expired command at a log offset.
func (t *Tracker) Withheld(stamp Stamp, logOffset int64) {
	t.update(stamp, func(s *Source, at span) { s.setLocked(at.from, at.to, t.expiredStateLocked(logOffset)) })
}

func (t *Tracker) expiredStateLocked(logOffset int64) outcome.State {
	if logOffset < t.content.Doubtful {
		return outcome.Untraced
	}
	return outcome.Expired
}

// Queued adds n to the number of MQTT sessions that have yet to acknowledge a command.
func (t *Tracker) Queued(stamp Stamp, n int) {
	if t == nil || stamp == "" {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queued[stamp] += n
	if t.queued[stamp] <= 0 {
		delete(t.queued, stamp)
		delete(t.sent, stamp)
		t.events.Notify()
	}
}

// Sent records that a queued command has gone to a subscriber, which may acknowledge it even after it has expired.
func (t *Tracker) Sent(stamp Stamp) {
	t.update(stamp, func(*Source, span) {
		if t.queued[stamp] > 0 {
			t.sent[stamp] = true
		}
	})
}

// Fed records the offsets before which an MQTT feed has queued a topic's messages for its subscribers.
func (t *Tracker) Fed(topic string, offsets []int64) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.feeds[topic] = slices.Clone(offsets)
}

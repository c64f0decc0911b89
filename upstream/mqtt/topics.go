package mqtt

import (
	"strconv"

	"github.com/sluicemq/sluice/internal/storage/state"
)

// maxTopics bounds the table of topics. When it is full, the quarter that has not changed for longest is dropped.
const maxTopics = 1 << 15

// A topicRow is what has last crossed the bridge under one of the server's topics. It keeps an older retained message
// from replacing a newer one, and a retained message of the server from being delivered at each subscription.
type topicRow struct {
	Offset   int64  `json:"offset,omitempty"`   // in the log, of the newest retained message that was published
	Last     digest `json:"last,omitempty"`     // of the last message, in either direction, that may have been retained
	Sent     digest `json:"sent,omitempty"`     // of a retained message that the server may or may not have got since
	Retained bool   `json:"retained,omitempty"` // the server is known to have a retained message
	Echoed   bool   `json:"echoed,omitempty"`   // the server may yet send back a message that was published
	Used     int64  `json:"used"`               // rises with each change of any row
}

func topicKey(topic string) string { return strconv.FormatUint(uint64(digestOf(topic, nil)), 36) }

// restoreTopics corrects the offsets of records that a power cut has taken from the log, because newer ones get them.
func (s *sessionState) restoreTopics(logEnd int64) {
	for key, row := range s.rows.Topics {
		s.uses = max(s.uses, row.Used)
		if row.Offset > logEnd {
			corrected := *row
			corrected.Offset = logEnd
			setRow(s.rows.Topics, s.unsaved.Topics, key, &corrected)
			s.saver.Changed()
		}
	}
	s.flushOrLog()
}

// topic returns the row of a topic, which is zero if there is none.
func (s *sessionState) topic(topic string) topicRow {
	s.mu.Lock()
	defer s.mu.Unlock()
	if row := s.rows.Topics[topicKey(topic)]; row != nil {
		return *row
	}
	return topicRow{}
}

// changeTopic lets change edit the row of a topic. The next flush saves it.
func (s *sessionState) changeTopic(topic string, change func(*topicRow)) {
	key := topicKey(topic)
	s.mu.Lock()
	defer s.mu.Unlock()
	var before topicRow
	if row := s.rows.Topics[key]; row != nil {
		before = *row
	}
	after := before
	change(&after)
	if after == before {
		return
	}
	s.uses++
	after.Used = s.uses
	setRow(s.rows.Topics, s.unsaved.Topics, key, &after)
	s.saver.Changed()
	if len(s.rows.Topics) > maxTopics {
		state.EvictOldest(s.rows.Topics, s.unsaved.Topics, 4, func(row *topicRow) int64 { return row.Used })
	}
}

// forgetEchoed clears topicRow.Echoed in all rows. The next flush saves that.
func (s *sessionState) forgetEchoed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, row := range s.rows.Topics {
		if row.Echoed {
			cleared := *row
			cleared.Echoed = false
			setRow(s.rows.Topics, s.unsaved.Topics, key, &cleared)
			s.saver.Changed()
		}
	}
}

// mayRetain records a retained message that is about to be published, and returns false if a newer one has overtaken it.
// The row must be saved before the message is settled. After an earlier power cut, the message is published again.
func (s *sessionState) mayRetain(p *publication) (newest bool) {
	if s.file == nil { // the offsets of a program's messages need not be those of one log
		return true
	}
	s.changeTopic(p.topic, func(row *topicRow) {
		newest = p.logOffset >= row.Offset
		if newest {
			row.Offset, row.Sent, row.Retained = p.logOffset, p.value, len(p.payload) > 0
		}
	})
	return newest
}

// noteRetained records that the server has acknowledged a retained message.
func (s *sessionState) noteRetained(topic string, value digest) {
	s.noteCurrent(topic)
	if s.file == nil {
		return
	}
	s.changeTopic(topic, func(row *topicRow) {
		row.Last = value
		if row.Sent == value {
			row.Sent = 0
		}
	})
}

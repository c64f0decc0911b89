package mqtt

import "strconv"

// maxRecent is how many receipts of QoS 1 are kept. A server repeats at most its window of unacknowledged messages.
const maxRecent = 1024

// A receipt recognizes a message that the server sends again. The downlink stores each message with a sequence number,
// so the log tells whether the message of a receipt is stored. A power cut after each step leaves:
//
//	receipt saved            a receipt beyond the log's last number, which is dropped; the message comes again
//	message flushed          both; QoS 2 is only acknowledged when it comes again, and QoS 1 is reported as a repeat
//	acknowledgement sent     the same, since that may be lost
//	receipt released, saved  a receipt as of QoS 1; PUBCOMP is sent only now, because the server may then use the id again
type receipt struct {
	Digest   digest `json:"digest"`
	QoS      byte   `json:"qos"`                // 2 while the packet id is in use, which makes the receipt a proof; otherwise 1
	Downlink string `json:"downlink,omitempty"` // empty if the message was skipped
	Sequence int64  `json:"sequence,omitempty"`
}

func receiptKey(id uint16) string { return strconv.Itoa(int(id)) }

func (s *sessionState) restoreReceipts() {
	for key, r := range s.rows.Receipts {
		if r.QoS == 1 {
			s.recent = append(s.recent, key)
		}
	}
}

// receiptOf returns the receipt of an equal message with the same packet id, or nil.
func (s *sessionState) receiptOf(a *arrival) *receipt {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.rows.Receipts[receiptKey(a.id)]; r != nil && r.Digest == a.digest && r.QoS <= a.qos {
		return r
	}
	return nil
}

// release ends the use of a packet id. Its receipt stays, because a server that has restarted may send the message again.
func (s *sessionState) release(id uint16) {
	s.mu.Lock()
	r := s.rows.Receipts[receiptKey(id)]
	s.mu.Unlock()
	if r != nil && r.QoS == 2 {
		released := *r
		released.QoS = 1
		s.setReceipt(id, &released)
	}
}

// setReceipt replaces the receipt of a packet id. That of a skipped QoS 1 message needs no save of its own.
func (s *sessionState) setReceipt(id uint16, r *receipt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := receiptKey(id)
	old := s.rows.Receipts[key]
	if r.QoS == 1 && (old == nil || old.QoS != 1) {
		s.recent = append(s.recent, key)
	}
	setRow(s.rows.Receipts, s.unsaved.Receipts, key, r)
	if old != nil && old.QoS == 2 || r.QoS == 2 || r.Downlink != "" {
		s.saver.Changed()
	}
	for ; len(s.recent) > maxRecent; s.recent = s.recent[1:] {
		if old := s.rows.Receipts[s.recent[0]]; old != nil && old.QoS == 1 && s.recent[0] != key {
			setRow(s.rows.Receipts, s.unsaved.Receipts, s.recent[0], nil)
		}
	}
}

// dropReceiptsAfter removes a downlink's receipts whose messages are not in the log. That is saved before their numbers
// are used again.
func (s *sessionState) dropReceiptsAfter(downlink string, sequence int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, r := range s.rows.Receipts {
		if r.Downlink == downlink && r.Sequence > sequence {
			setRow(s.rows.Receipts, s.unsaved.Receipts, key, nil)
			s.saver.Changed()
		}
	}
}

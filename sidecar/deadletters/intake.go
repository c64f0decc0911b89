package deadletters

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// ErrFull says that there is no room for a letter.
// The message must stay in the spool, and its lane wait.
var ErrFull = errors.New("no room for more dead letters: replay or drop some with 'sluice dlq', or raise the limits of sidecar.dead_letters")

var errDraining = errors.New("earlier messages with the same ordering key are still being replayed")

// drainPatience is how long Hold waits for a replay before it lets the lane back off.
const drainPatience = 5 * time.Second

// Park keeps a message that an upstream refuses for good; it is durable on return.
// Parking it again changes nothing. With a key that is not nil, Hold from now on
// takes the later messages of the same queue and key. Neither m nor key is kept.
func (s *Store) Park(_ context.Context, upstream string, m *message.Message, key []byte, reason string) error {
	s.disk.Lock()
	defer s.disk.Unlock()
	if s.index.judge(upstream, m, key) == taken {
		return nil
	}
	defer s.wake()
	return s.takeLocked(upstream, m, key, s.stageOfRefused(m), func(h *header) { h.refuse(reason) })
}

// Concerns tells whether Hold has to be asked about the messages of a topic. It never waits for the disk.
func (s *Store) Concerns(upstream, topic string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	_, ok := s.index.shelves[route{upstream, topic}]
	return ok
}

// Hold is asked about each message, in order, before it is sent. With true the store
// answers for it, durably, and it must not be sent: its key is blocked, or it became
// a letter before a crash. After an error it must be neither sent nor passed.
//
// While the letters of its key are being replayed Hold waits for them, a few seconds
// at most. If it took the message too, a busy key would never get back to its lane.
func (s *Store) Hold(ctx context.Context, upstream string, m *message.Message, key []byte) (held bool, err error) {
	var patience <-chan time.Time
	for {
		s.mu.RLock()
		v, changed := s.index.judge(upstream, m, key), s.changed
		s.mu.RUnlock()
		if v == blocked {
			v, err = s.holdBlocked(upstream, m, key)
		}
		if v != draining {
			return v != free && err == nil, err
		}
		if patience == nil {
			patience = time.After(drainPatience)
		}
		select {
		case <-changed:
		case <-patience:
			return false, errDraining
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

func (s *Store) holdBlocked(upstream string, m *message.Message, key []byte) (verdict, error) {
	s.disk.Lock()
	defer s.disk.Unlock()
	if v := s.index.judge(upstream, m, key); v != blocked {
		return v, nil
	}
	return blocked, s.takeLocked(upstream, m, key, waiting, func(*header) {})
}

// Blocked is the number of ordering keys of a topic that wait for an operator.
func (s *Store) Blocked(upstream, topic string) (keys int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.shelves[route{upstream, topic}].blockedKeys()
}

func (sh shelf) blockedKeys() (keys int) {
	for _, line := range sh.lines {
		if slices.ContainsFunc(line, (*entry).refused) {
			keys++
		}
	}
	return keys
}

func (s *Store) takeLocked(upstream string, m *message.Message, key []byte, at stage, describe func(*header)) error {
	record, err := message.AppendRecord(nil, m, false)
	if err != nil {
		return err
	}
	if limits, count := s.current(), len(s.index.letters); count > 0 && (count >= limits.MaxMessages || s.index.bytes+int64(len(record)) > limits.MaxBytes) {
		s.update(func() { s.full = true })
		return ErrFull
	}
	e := &entry{headerOf(upstream, m, key, record), at}
	describe(&e.header)
	e.ID = s.ledger.NextID
	s.ledger.NextID++
	if err := s.folder.write(e.header, at, record); err != nil {
		_ = s.o.FS.Remove(s.folder.path(e.ID, at)) // or the lane's next attempt makes a second one
		return fmt.Errorf("keep a dead letter: %w", err)
	}
	s.expect(e.ID, at)
	s.update(func() {
		s.index.add(e)
		s.full = false
	})
	return nil
}

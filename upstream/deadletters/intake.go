package deadletters

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// ErrFull says that there is no room for a letter, and none may be given up for
// it. The message must stay in the spool, and its lane wait.
var ErrFull = errors.New("no space for more dead letters: replay or drop some with 'sluice dlq', or raise the limits of dead_letters")

var errDraining = errors.New("earlier messages with the same ordering key are still being replayed")

// drainPatience is how long Hold waits for a replay before it lets the lane back off.
const drainPatience = 5 * time.Second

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
			v, err = s.holdBlocked(ctx, upstream, m, key)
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

func (s *Store) holdBlocked(ctx context.Context, upstream string, m *message.Message, key []byte) (verdict, error) {
	s.disk.Lock()
	defer s.disk.Unlock()
	if v := s.index.judge(upstream, m, key); v != blocked {
		return v, nil
	}
	return blocked, s.takeLocked(ctx, upstream, m, key, waiting, func(*header) {})
}

// NextID returns the ID that the next letter will get. It waits while one is being written.
func (s *Store) NextID() int64 {
	s.disk.Lock()
	defer s.disk.Unlock()
	return s.ledger.NextID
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

func (s *Store) takeLocked(ctx context.Context, upstream string, m *message.Message, key []byte, at stage, describe func(*header)) error {
	record, err := message.AppendRecord(nil, m, false)
	if err != nil {
		return err
	}
	if err := s.makeRoomLocked(ctx, int64(len(record))); err != nil {
		return err
	}
	e := &entry{header: headerOf(upstream, m, key, record), stage: at}
	describe(&e.header)
	return s.addLocked(e, record)
}

func (s *Store) addLocked(e *entry, record []byte) error {
	e.ID = s.ledger.NextID
	s.ledger.NextID++
	if err := s.folder.write(e.header, e.stage, record); err != nil {
		_ = s.o.FS.Remove(s.folder.path(e.ID, e.stage)) // or the lane's next attempt makes a second one
		return fmt.Errorf("keep a dead letter: %w", err)
	}
	s.expect(e.ID, e.stage)
	s.update(func() {
		s.index.add(e)
		s.full = false
	})
	return nil
}

// makeRoomLocked gives up the oldest letters whose streams allow it, if that is enough
// for one more. Letters that block a key stay: to let a key go on is an operator's decision.
// So do those that no delivered message has followed, because the upstream may be refusing everything.
func (s *Store) makeRoomLocked(ctx context.Context, size int64) error {
	if len(s.index.letters) >= s.current().MaxMessages {
		if _, err := s.foldLocked(); err != nil {
			return err
		}
	}
	limits, count, bytes := s.current(), len(s.index.letters), s.index.bytes
	fits := func() bool { return count == 0 || count < limits.MaxMessages && bytes+size <= limits.MaxBytes }
	var victims []*entry
	runs := sync.OnceValue(s.runStartsLocked)
	for e, state := range s.index.each {
		if fits() {
			break
		}
		if state != Held && (state != Refused || e.Line != "") || !s.o.Expendable(e.Topic) {
			continue
		}
		if start, known := runs()[e.queue()]; e.Line != "" || !known || e.Offset < start {
			victims, count, bytes = append(victims, e), count-1, bytes-e.Bytes
		}
	}
	if !fits() {
		s.update(func() { s.full = true })
		return ErrFull
	}
	return s.giveUpLocked(ctx, victims)
}

// runStartsLocked returns, for each queue, the offset from which all that its lane has passed may be in letters.
func (s *Store) runStartsLocked() map[queue]int64 {
	starts := map[queue]int64{}
	for _, c := range s.o.Cursors() {
		starts[queue{route{c.Name, c.Topic}, c.QueueID}] = c.Offset
	}
	for _, e := range s.index.letters {
		if start, known := starts[e.queue()]; known {
			starts[e.queue()] = start - int64(1+e.More)
		}
	}
	return starts
}

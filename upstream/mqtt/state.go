package mqtt

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/upstream/forward"
)

// tables is the content of an upstream's state file, and of a change to it, in which a nil row is removed. Rows are
// replaced, never changed.
type tables struct {
	Filters  map[string]*filterRow `json:"filters,omitempty"`  // those that the server has granted
	Receipts map[string]*receipt   `json:"receipts,omitempty"` // by packet id
	Topics   map[string]*topicRow  `json:"topics,omitempty"`   // by topicKey
	Session  *sessionRow           `json:"session,omitempty"`  // nil until the sidecar has begun a session; in a change, nil keeps it
}

type sessionRow struct {
	Resend bool `json:"resend"` // the server has yet to get the site's retained values
}

type filterRow struct {
	Lost bool `json:"lost,omitempty"` // the server has dropped the session, and that is not reported yet
}

func newTables() tables {
	return tables{map[string]*filterRow{}, map[string]*receipt{}, map[string]*topicRow{}, nil}
}

// A sessionState is what a driver knows of its server beyond one connection. The drivers of one upstream share it
// across reloads. It is safe for concurrent use.
type sessionState struct {
	echoes    *echoes
	receiving longlock.Mutex // its holder may store messages from the server

	saver   *state.Saver            // locked before mu
	file    *statefile.File[tables] // nil: the state is only in memory
	makeDir func() error            // nil once it has succeeded; guarded by saver

	mu      sync.Mutex
	rows    tables
	unsaved tables
	uses    int64            // the highest topicRow.Used
	recent  []string         // keys of the receipts below QoS 2, oldest first
	resend  *resend          // nil unless rows.Session asks for one
	refused map[string]error // the values that the last resend has left out, by topic
}

func openState(where forward.Storage, log *slog.Logger) (*sessionState, error) {
	s := &sessionState{echoes: newEchoes(), rows: newTables(), unsaved: newTables(), refused: map[string]error{}}
	s.saver = state.NewSaver(state.SaverOptions{
		Save: s.write, Logger: log, Subject: "the state of an MQTT upstream", Effect: "its downlinks wait, and forwarding continues",
	})
	if where.FS == nil {
		return s, nil
	}
	name := fmt.Sprintf("mqtt-%016x.json", digestOf(where.Upstream, nil))
	s.file = statefile.New(where.FS, filepath.Join(where.Dir, name), log, func(*tables) error { return nil })
	s.makeDir = func() error {
		return errors.Join(where.FS.MkdirAll(where.Dir), where.FS.SyncDir(filepath.Dir(where.Dir)))
	}
	saved, _, err := s.file.LoadOrSetAside(time.Now())
	if err != nil {
		return nil, fmt.Errorf("cannot load the state of the MQTT upstream: %w", err)
	}
	if saved != nil {
		copyRows(s.rows.Filters, saved.Filters)
		copyRows(s.rows.Receipts, saved.Receipts)
		copyRows(s.rows.Topics, saved.Topics)
		s.rows.Session = saved.Session
		if saved.Session != nil && saved.Session.Resend {
			s.resend = newResend()
		}
		s.restoreReceipts()
		s.restoreTopics(where.LogEnd)
	}
	return s, nil
}

func copyRows[T any](to, from map[string]*T) {
	maps.Copy(to, from)
	maps.DeleteFunc(to, func(_ string, row *T) bool { return row == nil })
}

// setRow replaces or removes a row. The next save includes it, but only Saver.Changed asks for one.
func setRow[T any](rows, unsaved map[string]*T, key string, row *T) {
	unsaved[key] = row
	if row == nil {
		delete(rows, key)
	} else {
		rows[key] = row
	}
}

// write is the saver's function. A power cut leaves the rows as of one call.
func (s *sessionState) write() error {
	s.mu.Lock()
	s.saver.Include()
	change := s.unsaved
	s.unsaved = newTables()
	s.mu.Unlock()
	if s.file == nil || len(change.Filters)+len(change.Receipts)+len(change.Topics) == 0 && change.Session == nil {
		return nil
	}
	err := s.save(&change)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		maps.Copy(change.Filters, s.unsaved.Filters)
		maps.Copy(change.Receipts, s.unsaved.Receipts)
		maps.Copy(change.Topics, s.unsaved.Topics)
		change.Session = cmp.Or(s.unsaved.Session, change.Session)
		s.unsaved = change
		return fmt.Errorf("cannot save the state of the MQTT upstream: %w", err)
	}
	return nil
}

func (s *sessionState) save(change *tables) error {
	if s.makeDir != nil {
		if err := s.makeDir(); err != nil {
			return err
		}
		s.makeDir = nil
	}
	return s.file.Save(change, s.snapshot)
}

func (s *sessionState) snapshot() *tables {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &tables{maps.Clone(s.rows.Filters), maps.Clone(s.rows.Receipts), maps.Clone(s.rows.Topics), s.rows.Session}
}

// resume applies the Session Present flag of a CONNACK, and returns the filters that the server still has.
func (s *sessionState) resume(present, keepsRetained bool) (intact map[string]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !present && keepsRetained {
		s.setSessionLocked(true)
	}
	intact = map[string]bool{}
	for filter, row := range s.rows.Filters {
		if present {
			intact[filter] = !row.Lost
		} else if !row.Lost {
			setRow(s.rows.Filters, s.unsaved.Filters, filter, &filterRow{Lost: true})
			s.saver.Changed()
		}
	}
	if !present {
		for key := range s.rows.Receipts {
			setRow(s.rows.Receipts, s.unsaved.Receipts, key, nil)
		}
		s.recent = nil
		s.echoes.reset()
	}
	return intact
}

func (s *sessionState) setSessionLocked(resend bool) {
	s.rows.Session, s.resend = &sessionRow{resend}, nil
	s.unsaved.Session = s.rows.Session
	if resend {
		s.resend = newResend()
		clear(s.refused)
	}
	s.saver.Changed()
}

// mayBeSubscribed reports whether the session has subscriptions, or is one that another client has begun.
func (s *sessionState) mayBeSubscribed() bool {
	s.mu.Lock()
	unknown := s.rows.Session == nil
	s.mu.Unlock()
	return unknown || s.isSubscribed()
}

// isSubscribed reports whether the server is known to have a subscription.
func (s *sessionState) isSubscribed() bool {
	for _, row := range s.filters() {
		if !row.Lost {
			return true
		}
	}
	return false
}

// filters returns a copy of the table.
func (s *sessionState) filters() map[string]*filterRow {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.rows.Filters)
}

// setFilter records whether the server has a subscription. The change is saved if it is one.
func (s *sessionState) setFilter(filter string, subscribed bool) {
	var row *filterRow
	if subscribed {
		row = &filterRow{}
	}
	s.mu.Lock()
	old := s.rows.Filters[filter]
	if (old != nil) != subscribed || old != nil && old.Lost {
		setRow(s.rows.Filters, s.unsaved.Filters, filter, row)
		s.saver.Changed()
	}
	s.mu.Unlock()
	s.flushOrLog()
}

// flushOrLog saves what must not hold up forwarding, which frees the space of a full disk. The saver logs a failure, and
// the next flush tries again.
func (s *sessionState) flushOrLog() { _ = s.saver.Flush() }

// A digest identifies the topic and the payload of a message.
type digest uint64

func digestOf(topic string, payload []byte) digest {
	h := sha256.New()
	_, _ = h.Write(append([]byte(topic), 0))
	_, _ = h.Write(payload)
	return digest(binary.BigEndian.Uint64(h.Sum(nil)) >> 1) // readers of JSON expect signed numbers
}

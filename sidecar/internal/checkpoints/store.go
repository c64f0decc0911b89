// Package checkpoints keeps the part of a downlink's position that no record of the log can carry, and the gaps that
// downlinks have found.
//
// Each stored message has its upstream position as a mark. A downlink also moves without storing one: when it
// subscribes, passes messages that are not for it, follows a reset or finds a gap. It then saves a checkpoint, which
// names the log's last mark and counts only while that is the last. So the log always decides.
package checkpoints

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// Path is that of the file within a store. Slaves of earlier releases accept an unknown file only in this directory.
const Path = "lanes/downlinks.json"

// A Checkpoint says where a downlink continues in one queue or stream.
type Checkpoint struct {
	After    [2]int64         `json:"after,omitzero"` // sequence and fingerprint of the last mark; zero if there was none
	Next     int64            `json:"next"`           // queue offset or stream sequence
	Epoch    queueepoch.Epoch `json:"epoch,omitzero"`
	Consumer int64            `json:"consumer,omitempty"` // creation time of the JetStream consumer, in ns since 1970
	Queues   int32            `json:"queues,omitempty"`   // of the topic at the queue's broker, when the downlink subscribed
}

type content struct {
	Checkpoints map[string]map[string]Checkpoint `json:"checkpoints"` // by subscription and cursor
	Gaps        []Gap                            `json:"gaps,omitempty"`
	Repeats     []Gap                            `json:"repeats,omitempty"`
}

// A Store is the checkpoints of a sidecar. It is safe for concurrent use.
type Store struct {
	// FormerEdges are the earlier ids of the sidecar, the latest last. They are set before the first use.
	FormerEdges []string

	file   *state.File
	ledger ingest.Gaps
	saver  *state.Saver
	used   atomic.Bool

	mu      sync.Mutex // never held during I/O
	content content
}

// Open loads the file, which exists only once a downlink has subscribed. The ledger gets the gap records.
func Open(file *state.File, ledger ingest.Gaps) (*Store, error) {
	loaded, err := state.LoadValue[content](file)
	if err != nil {
		return nil, fmt.Errorf("open the checkpoints of downlinks: %w", err)
	}
	s := &Store{file: file, ledger: ledger, content: loaded.clone()}
	s.used.Store(loaded.Checkpoints != nil)
	s.saver = state.NewSaver(state.SaverOptions{Save: s.write})
	return s, nil
}

func (c *content) clone() content {
	copied := content{Checkpoints: map[string]map[string]Checkpoint{}, Gaps: slices.Clone(c.Gaps), Repeats: slices.Clone(c.Repeats)}
	for subscription, sources := range c.Checkpoints {
		copied.Checkpoints[subscription] = maps.Clone(sources)
	}
	return copied
}

// IsNew reports whether the store has never had a checkpoint. A nil Store cannot tell.
func (s *Store) IsNew() bool { return s != nil && !s.used.Load() }

// Get returns the checkpoint of the source whose marks have that cursor. A nil Store has none.
func (s *Store) Get(subscription string, cursor landing.ID) (c Checkpoint, ok bool) {
	if s == nil {
		return c, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c, ok = s.content.Checkpoints[subscription][cursor.String()]
	return c, ok
}

// Set replaces a checkpoint in memory, until Flush. The log must be durable up to the mark that it names.
func (s *Store) Set(subscription string, cursor landing.ID, c Checkpoint) {
	s.used.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	// A JetStream subscription has one source. One under an earlier server address would be out of date if it returned.
	if s.content.Checkpoints[subscription] == nil || c.Consumer != 0 {
		s.content.Checkpoints[subscription] = map[string]Checkpoint{}
	}
	s.content.Checkpoints[subscription][cursor.String()] = c
	s.saver.Changed()
}

// Keep drops the checkpoints of all other subscriptions in memory, until Flush.
func (s *Store) Keep(subscriptions []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for subscription := range s.content.Checkpoints {
		if !slices.Contains(subscriptions, subscription) {
			delete(s.content.Checkpoints, subscription)
			s.saver.Changed()
		}
	}
}

// Flush makes all changes durable. Without any, it does not touch the disk.
func (s *Store) Flush() error { return s.saver.Flush() }

// write saves the gap records, and then the file. After a power cut between the two, the downlink finds
// the gap again, and the ledger counts it twice.
func (s *Store) write() error {
	s.mu.Lock()
	s.saver.Include()
	snapshot := s.content.clone()
	s.mu.Unlock()
	if err := s.ledger.SaveSkipped(context.Background()); err != nil {
		return err
	}
	if err := s.file.Save(state.JSON(snapshot)); err != nil {
		return fmt.Errorf("save the checkpoints of downlinks: %w", err)
	}
	return nil
}

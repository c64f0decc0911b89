package sidecar

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/streams"
)

// unclaimedPath is that of the file within a store. Slaves of earlier releases accept an unknown file only in this directory.
const unclaimedPath = "lanes/unclaimed.json"

// unclaimedQueues writes gap records for what a full store deletes of the queues that nothing forwards or reads. It
// learns of such a queue from the question that retention asks before any deletion. A power cut leaves:
//
//	messages deleted     a queue that starts after its saved offset; the next start writes the gap record
//	gap record written   the same, and the ledger recognizes the record
//	file saved           nothing to do
//
// It is safe for concurrent use, and its lock is a leaf.
type unclaimedQueues struct {
	spool *spool.Spool
	file  *state.File
	saver *state.Saver
	lost  func(context.Context, streams.Gap) error

	mu     sync.Mutex
	queues map[*spool.Queue]unclaimedQueue
	gaps   []streams.Gap // not written yet
}

// An unclaimedQueue is an entry of the file.
type unclaimedQueue struct {
	Topic     string `json:"topic"`
	Queue     int32  `json:"queue"`
	Offset    int64  `json:"offset"`               // the earlier messages are accounted for
	DeletedAt int64  `json:"deleted_at,omitempty"` // Spool.DeletedBefore at that time

	stored int64 // Queue.StoredMin at the last review
}

// unclaimedFile is the content of the file.
type unclaimedFile struct {
	Queues []unclaimedQueue `json:"queues"`
}

func openUnclaimed(file *state.File, sp *spool.Spool, lost func(context.Context, streams.Gap) error, log *slog.Logger) (*unclaimedQueues, error) {
	saved, err := state.LoadValue[unclaimedFile](file)
	if err != nil {
		return nil, fmt.Errorf("open the list of topics without a reader: %w", err)
	}
	u := &unclaimedQueues{spool: sp, file: file, lost: lost, queues: map[*spool.Queue]unclaimedQueue{}}
	u.saver = state.NewSaver(state.SaverOptions{
		Save: u.write, Delay: time.Second, Retry: 10 * time.Second, Logger: log,
		Subject: "the list of topics without a reader", Effect: "their gap records may come late",
	})
	for _, entry := range saved.Queues {
		q := sp.Queue(entry.Topic, entry.Queue)
		entry.stored = min(entry.Offset, q.StoredMin())
		u.queues[q] = entry
	}
	u.review()
	return u, nil
}

// follow replaces the queues by those that are unclaimed in a result of Broker.Unread.
func (u *unclaimedQueues) follow(unread []spool.Unread) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.reviewLocked()
	next, added := map[*spool.Queue]unclaimedQueue{}, false
	for _, r := range unread {
		if r.Rank != spool.RankUnclaimed {
			continue
		}
		q := u.spool.Queue(r.Topic, r.Queue)
		entry, known := u.queues[q]
		if !known {
			entry = unclaimedQueue{Topic: r.Topic, Queue: r.Queue, Offset: q.Min(), DeletedAt: u.spool.DeletedBefore(r.Topic), stored: q.StoredMin()}
			added = true
		}
		entry.Offset = max(entry.Offset, r.From)
		next[q] = entry
	}
	if added || len(next) != len(u.queues) {
		u.saver.Soon()
	}
	u.queues = next
}

// run writes the gap records until ctx ends.
func (u *unclaimedQueues) run(ctx context.Context) {
	var saving sync.WaitGroup
	defer saving.Wait()
	saving.Go(func() { _ = u.saver.Run(ctx) }) // it logs a failure, and the next start finds the deletions again
	ticker := u.spool.Activity().NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.Next():
			u.review()
		}
	}
}

// review notes the messages that have been deleted since the last call.
func (u *unclaimedQueues) review() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.reviewLocked()
}

func (u *unclaimedQueues) reviewLocked() {
	for q, entry := range u.queues {
		if deletedAt := u.spool.DeletedBefore(entry.Topic); deletedAt > entry.DeletedAt { // its offsets have started again
			entry.Offset, entry.DeletedAt = 0, deletedAt
		}
		stored := q.StoredMin()
		if stored > entry.Offset {
			u.gaps = append(u.gaps, streams.Gap{Topic: entry.Topic, Queue: entry.Queue, From: entry.Offset, To: stored, Cause: streams.StoreFull})
		}
		if stored != entry.stored {
			u.saver.Soon()
		}
		entry.stored = stored
		entry.Offset = max(entry.Offset, q.Min()) // topic_max_age has ended those that are hidden
		u.queues[q] = entry
	}
}

// write is the saver's function.
func (u *unclaimedQueues) write() error {
	u.mu.Lock()
	u.saver.Include()
	gaps, snapshot := u.gaps, unclaimedFile{slices.Collect(maps.Values(u.queues))}
	u.mu.Unlock()
	for _, gap := range gaps {
		if err := u.lost(context.Background(), gap); err != nil {
			return err
		}
		u.mu.Lock()
		u.gaps = u.gaps[1:]
		u.mu.Unlock()
	}
	return u.file.Save(state.JSON(snapshot))
}

package locks

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// commitTimeout bounds each wait for the slaves. A client counts its 30 s from the response, so that must
// not come long after the lease has begun.
const commitTimeout = 2 * time.Second

// Options connect a Table to the replication of its store.
type Options struct {
	FS   segment.FS // its syncs wait for the slaves
	Path string
	// Suspended returns an error while too few slaves are in sync.
	Suspended func() error
	// Barrier (may be nil) returns nil once the slaves have confirmed that this broker was their master
	// after the call began.
	Barrier func() error
	Logger  *slog.Logger
	Now     func() time.Time // wall clock
}

// An ownership is a row of the file. It has no time, so a renewal changes nothing.
type ownership struct {
	Group   string `json:"group"`
	Topic   string `json:"topic"`
	QueueID int32  `json:"queueId"`
	Client  string `json:"clientId"`
}

func (o *ownership) queue() Queue { return Queue{o.Topic, o.QueueID} }

func rowName(group string, q Queue) string { return fmt.Sprintf("%s@%s@%d", q.Topic, group, q.ID) }

type ownersFile struct {
	Owners map[string]*ownership `json:"owners"`
}

func (f *ownersFile) check() error {
	if f.Owners == nil {
		return errors.New("has no owners")
	}
	return nil
}

type (
	ownersView = statefile.View[ownership]
	changes    = map[string]*ownership
)

// Replicated is a Table whose owners are saved and copied to the slaves.
//
// A lock is granted or renewed only when the slaves have its owner, and have confirmed this master after
// the request arrived. A successor therefore knows the owner, and starts later than that request. It gives
// each owner a whole Life from its own start, which outlasts every lease of its predecessor.
type Replicated struct {
	table   *Table
	o       Options
	owners  *statefile.Table[ownership, ownersFile]
	barrier sharedBarrier
}

// Replicate loads the saved owners into an empty table.
func Replicate(t *Table, o Options) (*Replicated, error) {
	file := statefile.New(o.FS, o.Path, o.Logger, (*ownersFile).check)
	loaded, _, err := file.LoadOrSetAside(o.Now())
	if err != nil {
		return nil, fmt.Errorf("queue locks: %w", err)
	}
	if loaded == nil {
		loaded = new(ownersFile)
	}
	for _, row := range loaded.Owners {
		if row != nil {
			t.Lock(row.Group, row.Client, row.queue())
		}
	}
	owners := statefile.NewTable(protocol.DataVersion{}, loaded.Owners, statefile.TableOptions[ownership, ownersFile]{
		File: file, Suspended: o.Suspended, Now: o.Now,
		Form: func(_ protocol.DataVersion, rows iter.Seq2[string, *ownership]) *ownersFile {
			return &ownersFile{maps.Collect(rows)}
		},
	})
	return &Replicated{table: t, o: o, owners: owners, barrier: sharedBarrier{barrier: o.Barrier}}, nil
}

// LockAll is Table.LockAll, and returns once the result is committed. After an error the client must not
// use the queues, but they may stay reserved for it.
func (r *Replicated) LockAll(ctx context.Context, group, client string, queues []Queue) ([]Queue, error) {
	if err := r.o.Suspended(); err != nil {
		return nil, err
	}
	granted, err := r.table.LockAll(ctx, group, client, queues)
	if len(granted) == 0 {
		return nil, err
	}
	if err := r.save(commitTimeout, group, granted); err != nil {
		return nil, fmt.Errorf("cannot save the owners of queues: %w", err)
	}
	if err := r.barrier.wait(ctx, commitTimeout); err != nil {
		return nil, fmt.Errorf("cannot confirm that this broker is still the master: %w", err)
	}
	return granted, nil
}

// UnlockAll is Table.UnlockAll, and waits briefly for the save.
func (r *Replicated) UnlockAll(group, client string, queues []Queue) {
	r.table.UnlockAll(group, client, queues)
	_ = r.save(statefile.ShortWait, group, queues) // Run removes what is left
}

// save makes the file agree with the table about some queues. Concurrent calls share a save.
func (r *Replicated) save(timeout time.Duration, group string, queues []Queue) error {
	return r.owners.ChangeUnlessSuspended(timeout, func(saved *ownersView) (changes, error) {
		rows := changes{}
		for _, q := range queues {
			name := rowName(group, q)
			switch row, owner := saved.Get(name), r.table.owner(group, q); {
			case owner == "" && row != nil:
				rows[name] = nil
			case owner != "" && (row == nil || row.Client != owner):
				rows[name] = &ownership{group, q.Topic, q.ID, owner}
			}
		}
		return rows, nil
	})
}

// Run removes expired locks from the file until ctx ends. A successor would otherwise renew them.
func (r *Replicated) Run(ctx context.Context) error {
	for wake.Sleep(ctx, Life/6) {
		err := r.owners.ChangeUnlessSuspended(commitTimeout, r.expired)
		if err != nil && !statefile.Postponed(err) {
			r.o.Logger.Warn("cannot remove expired queue locks from their file; retrying", "err", err)
		}
	}
	return r.owners.Settle()
}

func (r *Replicated) expired(saved *ownersView) (changes, error) {
	rows := changes{}
	for name, row := range saved.All() {
		if r.table.owner(row.Group, row.queue()) == "" {
			rows[name] = nil
		}
	}
	return rows, nil
}

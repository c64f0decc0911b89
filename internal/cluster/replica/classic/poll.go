package classic

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// pollInterval is the time between two polls of the master's tables. A promotion repeats what consumers,
// delay levels and timers have done since the last one.
const pollInterval = 3 * time.Second

// A poller copies the master's tables and its retention.
//
// A table may say that a message was delivered, or was stored again, by a record in the log. It is
// therefore installed only when the log is durable up to where the master's ended after the table was read.
type poller struct {
	*follower
	installer installer

	pending  *snapshot // waits for the log
	complete bool
	failing  bool // a request has failed since the last installation
	noUsers  bool // the last attempt to fetch them failed
}

// A snapshot is the result of one poll.
type snapshot struct {
	tables []table
	topics map[string]protocol.TopicConfig
	logEnd int64 // of the master, after the tables were read
}

func newPoller(f *follower) *poller {
	return &poller{follower: f, installer: newInstaller(f.o.FS, f.o.Dir, f.o.Changed)}
}

func (p *poller) run(ctx context.Context) error {
	for _, key := range []string{"timerRocksDBEnable", "transRocksDBEnable"} {
		if p.master.enabled(key) {
			p.o.Logger.Warn("cannot copy state that the master keeps in RocksDB; a promotion may repeat timer messages or transaction checks", "setting", key)
		}
	}
	p.o.Progress(p.masterEnd, false)
	for {
		switch start, end, err := p.poll(ctx); {
		case err != nil:
			if err := p.tolerate(ctx, err); err != nil {
				return err
			}
		case p.spool.End() < start: // Apache would send only heartbeats from now on
			return fmt.Errorf("the master's log starts at %d, after this slave's end at %d", start, p.spool.End())
		default:
			p.spool.RetainFrom(start)
			p.masterEnd = end
			p.o.Progress(end, p.complete)
		}
		if err := p.installUntil(ctx, time.After(pollInterval)); err != nil {
			return err
		}
	}
}

// tolerate logs a failed request, and returns nil if the next poll may succeed. Such a failure does not end
// the connection, because a synchronous master needs the acknowledgements.
func (p *poller) tolerate(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, ErrMismatch):
		return err
	case !p.failing:
		p.o.Logger.Warn("cannot fetch the master's tables; retrying", "err", err)
	}
	p.failing = true
	return nil
}

// poll fetches the tables unless earlier ones still wait, and returns the range of the master's log.
func (p *poller) poll(ctx context.Context) (start, end int64, err error) {
	if p.pending != nil {
		return p.master.logRange(ctx)
	}
	topics, err := p.master.topics(ctx)
	if err != nil {
		return 0, 0, err
	}
	s := snapshot{topics: topics.TopicConfigTable}
	if s.tables, err = p.master.tables(ctx, topics, p.o.Settings[lightQueuesKey] == "true"); err != nil {
		return 0, 0, err
	}
	users, err := p.master.users(ctx)
	if err != nil && !p.noUsers && ctx.Err() == nil {
		p.o.Logger.Warn("cannot fetch the master's users and rules, which needs a super user; keeping the local ones", "err", err)
	}
	p.noUsers = err != nil
	s.tables = append(s.tables, users...)
	if start, s.logEnd, err = p.master.logRange(ctx); err != nil {
		return 0, 0, err
	}
	p.pending = &s
	return start, s.logEnd, nil
}

// installUntil waits for the next poll, and meanwhile installs the pending snapshot once the log allows it.
func (p *poller) installUntil(ctx context.Context, next <-chan time.Time) error {
	for {
		if s := p.pending; s != nil && p.flushed.Load() >= s.logEnd {
			p.pending = nil
			if err := p.install(ctx, s); err != nil {
				return err
			}
		}
		advanced := p.advanced
		if p.pending == nil {
			advanced = nil
		}
		select {
		case <-advanced:
		case <-next:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// install applies a snapshot whose log has arrived. Only that log shows which topics the master has
// deleted. If the master cannot confirm them, the snapshot is dropped.
func (p *poller) install(ctx context.Context, s *snapshot) error {
	if err := p.spool.AwaitDispatch(ctx); err != nil {
		return err
	}
	deleted, err := p.master.deletedTopics(ctx, p.spool, s.topics)
	if err != nil {
		return p.tolerate(ctx, err)
	}
	if err := p.spool.ApplyTombstones(deleted); err != nil {
		return fmt.Errorf("cannot delete the topics that the master has deleted: %w", err)
	}
	if err := p.installer.install(s.tables); err != nil {
		return err
	}
	p.complete, p.failing = true, false
	p.o.Progress(p.masterEnd, true)
	return nil
}

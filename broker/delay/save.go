package delay

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/sluicemq/sluice/broker/delay/timerlog"
	"github.com/sluicemq/sluice/internal/storage/commit"
)

// syncInterval is how often the timer log is flushed. What came since is taken in from the
// queue again after a crash.
const syncInterval = 10 * time.Second

// save makes progress durable: how far deliveries are, and now and then, or when whole says
// so, the timer log before it. Files of it whose time is over go after that.
//
//	after                      a start finds
//	log flushed                what was delivered, also where nobody waited for that
//	files of the log synced    units that no progress knows: they are cut off
//	progress written           the old one, or the new one
//	finished files removed     the new one, which does not count them
func (t *timer) save(whole bool) error {
	t.saving.Lock()
	defer t.saving.Unlock()
	whole = whole || time.Since(t.synced) >= syncInterval
	p, changes, lowest, news := t.snapshot(whole)
	if !news {
		return nil
	}
	if err := commit.Barrier(context.Background(), t.o.Spool); err != nil {
		return err // for good: only a restart goes on
	}
	if err := changes.Sync(); err != nil {
		return errors.Join(err, t.beginAnew())
	}
	now := t.o.Now().UnixMilli()
	next := foreign{readTime: now / 1000 * 1000, offset: lowest, version: t.foreign.Load().version.Next(now)}
	if err := t.check.save(&p, next); err != nil {
		return err
	}
	t.foreign.Store(&next)
	t.mu.Lock()
	t.saved = p
	t.mu.Unlock()
	if !whole {
		return nil
	}
	t.synced = time.Now()
	return errors.Join(t.dropFinished(), t.saveCounts(), t.removeWheel())
}

// snapshot returns the progress to be saved, what has to be flushed before it, and the
// queue offset below which no message waits. There is no news when all is saved, nor from a
// timer that is still taking in what was in the queue when it was opened.
func (t *timer) snapshot(whole bool) (p progress, changes timerlog.Changes, lowest int64, news bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.read < t.start {
		return p, changes, 0, false
	}
	p = t.saved
	p.passed, p.known = t.passed.clone(), t.read
	if whole {
		p.synced, p.floor = t.read, t.passed.due()
		p.units = t.log.UnitsFrom(p.floor)
	}
	if p.equal(&t.saved) && (!whole || len(t.counts.changed) == 0) { // deleting a topic changes only the counts
		return p, changes, 0, false
	}
	if whole {
		changes = t.log.Changes()
	}
	return p, changes, min(t.read, t.log.Lowest(t.passed.due())), true
}

func (p *progress) equal(o *progress) bool {
	return p.known == o.known && p.synced == o.synced && p.passed.gone == o.passed.gone && slices.Equal(p.passed.marks, o.passed.marks)
}

// beginAnew makes the timer log anew when nothing is known of what the disk has of it.
func (t *timer) beginAnew() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rebuild()
}

func (t *timer) dropFinished() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.log.Drop(min(t.saved.floor, t.passed.due()))
}

func (t *timer) saveCounts() error {
	t.mu.Lock()
	changes := t.counts.changes()
	t.mu.Unlock()
	if changes == nil {
		return nil
	}
	return t.counts.file.Save(changes, t.counts.form)
}

// removeWheel removes Apache's index of what waits, once ours has all of it.
func (t *timer) removeWheel() error {
	if !t.wheel {
		return nil
	}
	err := t.o.FS.RemoveAll(filepath.Join(t.o.Dir, "timerlog"))
	if err == nil {
		err = t.o.FS.Remove(filepath.Join(t.o.Dir, wheelFile))
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = t.o.FS.SyncDir(t.o.Dir)
	}
	if err != nil {
		return fmt.Errorf("remove the timer wheel of Apache's broker: %w", err)
	}
	t.wheel = false
	return nil
}

// stop saves the last of it, when nothing else runs any more.
func (t *timer) stop() error { return errors.Join(t.save(true), t.check.close()) }

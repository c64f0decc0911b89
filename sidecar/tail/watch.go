package tail

import (
	"context"
	"errors"
	"log/slog"
	"syscall"
	"time"

	"github.com/fsnotify/fsnotify"
)

// A watch says when to look. Events only make that sooner: they are missing on network file
// systems, and when inotify is used up.
type watch struct {
	watched  map[string]bool
	poll     *time.Ticker
	notifier notifier // the zero value if none could be opened
	log      *slog.Logger
	warned   bool      // the watch limit has been logged
	woke     time.Time // when wait last returned
}

func newWatch(o Options, open func() (notifier, error)) *watch {
	w := &watch{poll: time.NewTicker(o.Poll), log: o.Logger.With("every", o.Poll)}
	var err error
	if w.notifier, err = open(); err != nil {
		w.log.Warn("cannot watch log files; polling them instead (check fs.inotify.max_user_instances)", "err", err)
	}
	return w
}

// cover watches directories, and reports whether any is new. The kernel drops the watch of a deleted one.
func (w *watch) cover(dirs []string) (added bool) {
	if w.notifier.add == nil {
		return false
	}
	watched := make(map[string]bool, len(dirs))
	for _, dir := range dirs {
		// Polling covers a directory that cannot be watched, and each scan tries it again.
		err := w.notifier.add(dir)
		if errors.Is(err, syscall.ENOSPC) && !w.warned {
			w.warned = true
			w.log.Warn("cannot watch a log directory; polling it instead (raise fs.inotify.max_user_watches)", "dir", dir)
		}
		watched[dir], added = err == nil, added || err == nil && !w.watched[dir]
	}
	w.watched = watched
	return added
}

// wait returns after idle or, if eager, shortly after an event. It passes writes to written, which says
// whether they matter, and reports whether a scan is needed. A write after a pause ends it at once, which saves a wake-up.
func (w *watch) wait(ctx context.Context, idle time.Duration, eager bool, written func(path string) bool) (rescan bool) {
	timer, deadline := time.NewTimer(idle), time.Now().Add(idle)
	defer timer.Stop()
	defer func() { w.woke = time.Now() }()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
			return rescan
		case <-w.poll.C:
			rescan = true
		case <-w.notifier.errors: // events were lost
			rescan = true
		case e := <-w.notifier.events:
			if e.Op == fsnotify.Write && !written(e.Name) {
				continue
			}
			rescan = rescan || e.Op != fsnotify.Write
		}
		now := time.Now()
		next := w.woke.Add(gather)
		if rescan { // the steps of a rotation share a scan
			next = now.Add(gather)
		}
		switch {
		case !eager || !next.Before(deadline):
		case !next.After(now):
			return rescan
		default:
			deadline = next
			timer.Reset(next.Sub(now))
		}
	}
}

func (w *watch) close() {
	w.poll.Stop()
	if w.notifier.close != nil {
		_ = w.notifier.close()
	}
}

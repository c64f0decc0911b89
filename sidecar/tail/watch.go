package tail

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"syscall"
	"time"

	"github.com/fsnotify/fsnotify"
)

// A watch says when to look. Events only make that sooner: they are missing for directories that
// are not there yet, for the targets of links, on network file systems, and when inotify is used up.
type watch struct {
	sources  []Source
	poll     *time.Ticker
	notifier notifier // the zero value if none could be opened
	log      *slog.Logger
	warned   bool // the watch limit has been logged
}

func newWatch(o Options, open func() (notifier, error)) *watch {
	w := &watch{sources: o.Sources, poll: time.NewTicker(o.Poll), log: o.Logger.With("every", o.Poll)}
	var err error
	if w.notifier, err = open(); err != nil {
		w.log.Warn("cannot watch log files; polling them instead (check fs.inotify.max_user_instances)", "err", err)
	}
	return w
}

// cover watches the directories that there are now.
func (w *watch) cover() {
	if w.notifier.add == nil {
		return
	}
	for _, s := range w.sources {
		for _, pattern := range s.Paths {
			for _, dir := range directories(pattern) {
				// Polling covers a directory that cannot be watched, and each scan tries it again.
				if err := w.notifier.add(dir); errors.Is(err, syscall.ENOSPC) && !w.warned {
					w.warned = true
					w.log.Warn("cannot watch a log directory; polling it instead (raise fs.inotify.max_user_watches)", "dir", dir)
				}
			}
		}
	}
}

func directories(pattern string) []string {
	dirs, _ := filepath.Glob(filepath.Dir(pattern)) // its form is checked
	return dirs
}

// wait returns soonest after something has happened, and else after latest. It tells whether
// names may have changed.
func (w *watch) wait(ctx context.Context, soonest, latest time.Duration, follows func(path string) bool) (rescan bool) {
	timer, woken := time.NewTimer(latest), soonest >= latest
	defer timer.Stop()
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
			if e.Op == fsnotify.Write && (woken || !follows(e.Name)) {
				continue
			}
			rescan = rescan || e.Op != fsnotify.Write
		}
		if !woken {
			woken = true
			timer.Reset(soonest)
		}
	}
}

func (w *watch) close() {
	w.poll.Stop()
	if w.notifier.close != nil {
		_ = w.notifier.close()
	}
}

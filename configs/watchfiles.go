package configs

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/fsnotify/fsnotify"
)

// Debouncing of file events: an editor or a deployment makes several in a row.
const (
	settle    = 150 * time.Millisecond // quiet time before the files are read
	settleMax = 2 * time.Second        // read after this long even when it is never quiet
)

// orAfter keeps a timer that is running, or starts one.
func orAfter(running <-chan time.Time, d time.Duration) <-chan time.Time {
	if running != nil {
		return running
	}
	return time.After(d)
}

// lookAgain is how often files are read though nothing told of a change: not every file
// system does, and links may lead to where nobody watches.
const lookAgain = time.Minute

// pollInterval replaces lookAgain while a directory cannot be watched.
const pollInterval = time.Second

// WatchFiles calls changed whenever the content of one of the files may be another, until ctx
// ends, and first at once: they may have changed since they were read. It asks for their names anew each time it looks, and looks at once when there are
// others.
//
// Directories are watched, not files: editors replace files by renaming, and Kubernetes swaps a
// symbolic link beside them.
// When inotify has no instances or watches left, the files are polled.
func WatchFiles(ctx context.Context, files func() []string, others <-chan struct{}, changed func()) error {
	var w fileWatcher
	if notify, err := fsnotify.NewWatcher(); err == nil {
		defer notify.Close()
		w = fileWatcher{add: notify.Add, events: notify.Events, errors: notify.Errors}
	}
	w.run(ctx, files, others, changed)
	return nil
}

// A fileWatcher receives directory events. The zero value receives none, and polls.
type fileWatcher struct {
	add    func(dir string) error
	events <-chan fsnotify.Event
	errors <-chan error
}

// scan watches the directories of the files, and returns their checksums and the time until the next scan.
func (w fileWatcher) scan(files []string) (sums []keyFile, wait time.Duration) {
	wait = lookAgain
	for _, file := range slices.Sorted(slices.Values(files)) {
		if w.add == nil || w.add(filepath.Dir(file)) != nil {
			wait = pollInterval
		}
		sums = append(sums, lookAt(file))
	}
	return sums, wait
}

func (w fileWatcher) run(ctx context.Context, files func() []string, others <-chan struct{}, changed func()) {
	reported, wait := w.scan(files())
	previous := reported
	changed()
	poll := time.NewTimer(wait)
	defer poll.Stop()
	var quiet, late <-chan time.Time
	for {
		polled := false
		select {
		case <-ctx.Done():
			return
		case <-w.events:
			quiet, late = time.After(settle), orAfter(late, settleMax)
			continue
		case <-w.errors:
			quiet, late = time.After(settle), orAfter(late, settleMax)
			continue
		case <-others:
		case <-quiet:
		case <-late:
		case <-poll.C:
			polled = true
		}
		quiet, late = nil, nil
		current, wait := w.scan(files())
		switch {
		case slices.Equal(current, reported):
		case polled && !slices.Equal(current, previous): // the file may be half written
			wait = settle
		default:
			reported = current
			changed()
		}
		previous = current
		poll.Reset(wait)
	}
}

package tail

import "github.com/fsnotify/fsnotify"

// A notifier reports changes in the directories that were added to it.
type notifier struct {
	add    func(dir string) error
	close  func() error
	events <-chan fsnotify.Event
	errors <-chan error
}

// openSystemNotifier opens the operating system's notifier: on Linux, an inotify instance.
func openSystemNotifier() (notifier, error) {
	w, err := fsnotify.NewWatcher()
	if err != nil {
		return notifier{}, err
	}
	return notifier{add: w.Add, close: w.Close, events: w.Events, errors: w.Errors}, nil
}

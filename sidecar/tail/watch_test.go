package tail

import (
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/fsnotify/fsnotify"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
)

func TestFilesArePolledWhenInotifyIsExhausted(t *testing.T) {
	for _, tt := range []struct {
		limit string
		open  func() (notifier, error)
	}{
		{"fs.inotify.max_user_instances", func() (notifier, error) { return notifier{}, syscall.EMFILE }},
		{"fs.inotify.max_user_watches", func() (notifier, error) {
			return notifier{add: func(string) error { return syscall.ENOSPC }, close: func() error { return nil }}, nil
		}},
	} {
		t.Run(tt.limit, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				var log strings.Builder
				h := newHost(t, "*.log")
				h.o.Poll, h.o.Logger = 10*time.Second, slog.New(slog.NewTextHandler(&log, nil))
				stop := h.runWith(tt.open)
				time.Sleep(time.Second) // changes happen between polls
				var want []string
				for _, change := range []string{"created", "appended", "rotated"} {
					if change == "rotated" {
						h.rename()
					}
					h.write("app.log", change+"\n")
					want = append(want, change)
					time.Sleep(h.o.Poll)
					if got := ingesttest.Bodies(h.Stored()); !slices.Equal(got, want) {
						t.Fatalf("stored %q after one poll, want %q", got, want)
					}
				}
				stop()
				if strings.Count(log.String(), tt.limit) != 1 {
					t.Errorf("want one warning that names the limit, got:\n%s", &log)
				}
			})
		})
	}
}

func TestNewDirectoriesAreNoticedWithoutPolling(t *testing.T) {
	for pattern, created := range map[string]string{
		"*/app.log":            "run2/app.log",
		"runs/*/logs/*.log":    "runs/2/logs/app.log",
		"not/there/yet/*.log":  "not/there/yet/app.log",
		"pods/*/[a-z]*/*0.log": "pods/old/new/0.log",
	} {
		fixture.Bubble(t, func(t *testing.T) {
			var watched sync.Map
			h, events := newHost(t, pattern), make(chan fsnotify.Event)
			h.o.Poll = time.Hour
			h.write("pods/old/unrelated", "")
			defer h.runWith(func() (notifier, error) {
				return notifier{events: events, add: func(dir string) error { watched.Store(dir, true); return nil }}, nil
			})()
			time.Sleep(time.Second)
			top := h.path(created) // the only new entry whose parent can be watched
			for !isDir(filepath.Dir(top)) {
				top = filepath.Dir(top)
			}
			h.write(created, "line\n")
			if _, ok := watched.Load(filepath.Dir(top)); ok {
				events <- fsnotify.Event{Name: top, Op: fsnotify.Create}
			}
			if time.Sleep(time.Second); len(h.Stored()) != 1 {
				t.Errorf("%s: the line in %s is not stored", pattern, created)
			}
		})
	}
}

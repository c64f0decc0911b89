package configs

import (
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestFilesArePolledWithoutInotify(t *testing.T) {
	for name, watcher := range map[string]fileWatcher{"no instance": {}, "no watch": {add: func(string) error { return syscall.ENOSPC }}} {
		fixture.Bubble(t, func(t *testing.T) {
			file := write(t, "old")
			var calls atomic.Int32
			go watcher.run(t.Context(), func() []string { return []string{file} }, nil, func() { calls.Add(1) })
			expect := func(after time.Duration, want int32) {
				t.Helper()
				synctest.Sleep(after)
				if got := calls.Load(); got != want {
					t.Errorf("%s: %d calls, want %d", name, got, want)
				}
			}
			expect(0, 1)
			must(t, os.WriteFile(file, []byte("half"), 0o600))
			expect(pollInterval, 1)
			must(t, os.WriteFile(file, []byte("complete"), 0o600))
			expect(settle, 1)
			expect(settle, 2)
			expect(time.Minute, 2)
		})
	}
}

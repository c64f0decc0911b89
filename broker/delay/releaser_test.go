package delay

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/spool"
)

func TestAStoppingSpoolIsNotLoggedAsAFailure(t *testing.T) {
	for _, c := range []struct {
		name  string
		err   error
		lines int
	}{
		{"the spool has stopped", spool.ErrClosed, 0},
		{"it stops before the slaves confirm", fmt.Errorf("%w: %w", spool.ErrUnconfirmed, spool.ErrClosed), 0},
		{"the disk fails", spool.ErrDisk, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			var log strings.Builder
			b := backoff{o: &Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
			for range 3 {
				if pause := b.after(c.err, "cannot deliver"); pause <= 0 {
					t.Errorf("the pause after a failure is %v, want a positive one", pause)
				}
			}
			if got := strings.Count(log.String(), "\n"); got != c.lines {
				t.Errorf("the log has %d lines, want %d:\n%s", got, c.lines, &log)
			}
		})
	}
}

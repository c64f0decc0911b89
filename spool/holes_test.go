package spool_test

import (
	"bytes"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/spool/index"
)

func TestCopyWithoutHolesFitsOnItsDisk(t *testing.T) {
	for _, broker := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newSizedStore(t, 20*mib, 20*mib)
			if broker {
				s.asBroker()
			}
			var log bytes.Buffer
			s.options.Index = index.RocketMQ
			s.options.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			for range 2 {
				s.restart()
				for range 8 {
					s.must(s.send(1, 250_000))
				}
				s.wantMessages(0)
				s.stop()
				original := s.options.Dir
				s.options.Dir = t.TempDir()
				s.must(os.CopyFS(s.options.Dir, os.DirFS(original)))
				if grown := diskUsage(s.options.Dir) - diskUsage(original); grown > mib || log.Len() > 0 {
					t.Fatalf("the copy takes %d bytes more; log: %s", grown, &log)
				}
				s.verify()
			}
		})
	}
}

package spool_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestCopyWithoutHolesFitsOnItsDisk(t *testing.T) {
	fixture.Slow(t)
	for _, broker := range []bool{false, true} {
		fixture.Bubble(t, func(t *testing.T) {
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

// A sparseFS reports that its files have no storage after their last byte other than 0.
type sparseFS struct{ segment.FS }

type sparseFile struct {
	segment.File
	path string
}

func (s sparseFS) Open(path string) (segment.File, error) {
	f, err := s.FS.Open(path)
	return sparseFile{f, path}, err
}

func (f sparseFile) StorageEnd(from int64) (int64, error) {
	data, err := os.ReadFile(f.path)
	return max(from, int64(len(bytes.TrimRight(data, "\x00")))), err
}

func (sparseFile) PunchHole(int64, int64) error { return errors.ErrUnsupported }

func TestPowerCutAroundHolesLosesNothing(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSizedStore(t, largeDisk, largeDisk)
		disk, err := faultfs.New(s.options.Dir)
		s.must(err)
		s.disk.FS, s.options.SegmentBytes = sparseFS{disk}, mib
		s.restart()
		s.must(s.send(3, 1000))
		settle()
		root, cuts := t.TempDir(), 0
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Truncate && strings.Contains(op.Name, "commitlog") {
				cuts++
			} else if filepath.Base(op.Name) != "holes.json" {
				return nil
			}
			if err := disk.Crash(rand.New(rand.NewPCG(1, uint64(op.N))), filepath.Join(root, fmt.Sprint(op.N))); err != nil {
				t.Error(err)
			}
			return nil
		})
		s.disk.available.Store(diskUsage(s.options.Dir) + mib)
		s.stop()
		s.disk.available.Store(largeDisk)
		s.restart()
		disk.SetHook(nil)
		if cuts < 2 {
			t.Fatalf("the segment has changed its length %d times", cuts)
		}
		images, _ := filepath.Glob(filepath.Join(root, "*"))
		for _, image := range images {
			wantRecovery(s, image, 0, s.sent)
		}
	})
}

package spool

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// Whatever a file beside the log holds, the store opens, and what is read is what
// was stored, in order. Where the file could not have said otherwise, all of it is.
func FuzzFilesBesideTheLog(f *testing.F) {
	fixture.Slow(f)
	const n = 60
	dir := f.TempDir()
	o := testOptions(f, dir)
	s := mustOpen(f, o)
	want := make(map[string]int)
	for i := range n {
		body := fmt.Sprintf("message %d %0200d", i, i)
		put(f, s, s.Queue("TopicTest", 0), body)
		want[body] = i
	}
	if _, err := s.Cursor("reader", s.Queue("TopicTest", 0), 7); err != nil {
		f.Fatal(err)
	}
	s.dir.RecordLoss(storedir.Loss{From: 1, To: 2, Cause: "test"})
	shutDown(f, s, true)
	files := map[string][]byte{}
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		files[rel], err = os.ReadFile(path)
		return err
	})
	if err != nil {
		f.Fatal(err)
	}
	delete(files, "ballast") // 2 MiB of zeros
	names := []string{
		"checkpoint", filepath.Join("consumequeue", "TopicTest", "0", segment.FileName(0)),
		"cursors.json", "deleted.json", "losses.json", segment.FormatFile, "deleted.log", "clock.json",
	}
	const mayLose = 3 // from here on: tables that say what counts
	for i, name := range names {
		data := files[name]
		f.Add(uint8(i), data, true)
		f.Add(uint8(i), data, false)
		f.Add(uint8(i), data[:len(data)/2], true)
		f.Add(uint8(i), []byte{}, false)
	}
	f.Add(uint8(2), []byte(`{"cursors":[{"name":"r","topic":"TopicTest","queue":-1,"offset":-5}]}`), true)
	f.Add(uint8(3), []byte(`{"deleted":{"TopicTest":9223372036854775807}}`), true)
	f.Add(uint8(4), []byte(`{"losses":[{"from":9,"to":-9}]}`), true)
	f.Fuzz(func(t *testing.T, which uint8, data []byte, clean bool) {
		dir := t.TempDir()
		spoilt := int(which) % len(names)
		files := maps.Clone(files)
		files[names[spoilt]] = data
		for name, content := range files {
			path := filepath.Join(dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if !clean {
			if err := os.WriteFile(filepath.Join(dir, "abort"), []byte("1"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		s, err := Open(testOptions(t, dir))
		if errors.Is(err, segment.ErrFormat) && names[spoilt] == segment.FormatFile {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		q := s.Queue("TopicTest", 0)
		last, count := -1, 0
		for _, body := range bodies(t, s, q) {
			i, known := want[body]
			if !known || i <= last {
				t.Fatalf("read %q behind message %d", body, last)
			}
			last, count = i, count+1
		}
		if count < n && spoilt < mayLose {
			t.Errorf("%d of %d messages are left", count, n)
		}
		put(t, s, q, "one more")
	})
}

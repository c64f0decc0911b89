package spool_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/offline"
	"github.com/sluicemq/sluice/spool/segment"
)

const mib = 1 << 20

// A sizedDisk reports the free space that a store's files leave of a given amount.
type sizedDisk struct {
	segment.FS
	total     int64
	available atomic.Int64 // what other programs leave to the store
	overdrawn atomic.Bool  // the store was seen to take more
}

func (d *sizedDisk) Space(dir string) (free, total int64, err error) {
	if free = d.available.Load() - diskUsage(dir); free < 0 {
		d.overdrawn.Store(true)
	}
	return max(free, 0), d.total, nil
}

// diskUsage returns the allocated bytes of the files below dir.
func diskUsage(dir string) (n int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return nil //nolint:nilerr // the store deletes files meanwhile
		}
		if info, err := entry.Info(); err == nil {
			n += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	return n
}

// A sizedStore is a running store with one queue on a sizedDisk. It lives in a synctest bubble.
// Each message starts with its queue offset.
type sizedStore struct {
	*spool.Spool
	t       *testing.T
	options spool.Options
	disk    *sizedDisk
	stop    func()
	sent    int64
}

// newSizedStore returns a sidecar's store with the default sizes. It is not open yet.
func newSizedStore(t *testing.T, total, available int64) *sizedStore {
	disk := &sizedDisk{FS: testfs.New(), total: total}
	disk.available.Store(available)
	return &sizedStore{t: t, disk: disk, stop: func() {}, options: spool.Options{
		Dir: t.TempDir(), FS: disk, SegmentBytes: 64 * mib, MaxBytes: 10 << 30, KeepUnread: true, PackQueues: true,
	}}
}

// asBroker gives the store a broker's defaults.
func (s *sizedStore) asBroker() *sizedStore {
	s.options.SegmentBytes, s.options.MaxBytes, s.options.KeepUnread, s.options.PackQueues = 0, 0, false, false
	return s
}

func (s *sizedStore) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// restart stops the store if it runs, and starts it with the current options.
func (s *sizedStore) restart() {
	s.t.Helper()
	s.stop()
	store, err := spool.Open(s.options)
	s.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	s.Spool, s.stop = store, func() {
		s.stop = func() {}
		cancel()
		s.must(<-ended)
	}
	s.t.Cleanup(func() { s.stop() })
	if s.options.KeepUnread {
		s.cursor()
	}
	go func() { ended <- store.Run(ctx) }()
	synctest.Wait()
}

func (s *sizedStore) queue() *spool.Queue { return s.Queue("t", 0) }

func (s *sizedStore) cursor() *spool.Cursor {
	c, err := s.Cursor("core", s.queue(), s.queue().Min())
	s.must(err)
	return c
}

// batch returns the next count messages, of size bytes each.
func (s *sizedStore) batch(count, size int) *spool.Batch {
	var b spool.Batch
	for i := range int64(count) {
		body := bytes.Repeat([]byte{'x'}, size)
		binary.BigEndian.PutUint64(body, uint64(s.sent+i))
		_, err := b.Add(s.queue(), &message.Message{Body: body, Properties: []byte("KEYS\x01a b c\x02")})
		s.must(err)
	}
	return &b
}

// send stores a batch durably, and lets the background work finish.
func (s *sizedStore) send(count, size int) error {
	b := s.batch(count, size)
	if err := s.Append(b); err != nil {
		return err
	}
	s.must(s.FlushTo(s.t.Context(), b.End()))
	s.sent += int64(count)
	synctest.Wait()
	return nil
}

// stream sends count messages of size bytes, none of which may be rejected. In a sidecar's
// store each is forwarded at once.
func (s *sizedStore) stream(count, size int) {
	s.t.Helper()
	for range count {
		s.must(s.send(1, size))
		if s.options.KeepUnread {
			s.cursor().Advance(s.sent)
		}
	}
}

// fill sends messages that are not forwarded until the store is full.
func (s *sizedStore) fill(size int) {
	s.t.Helper()
	for range 1000 {
		if err := s.send(1, size); errors.Is(err, spool.ErrFull) {
			return
		} else if err != nil {
			s.t.Fatal(err)
		}
	}
	s.t.Fatal("the store does not fill up")
}

// settle lets cursors be saved and retention run.
func settle() {
	synctest.Sleep(3 * time.Second)
}

// wantMessages requires that the queue ends after the last message sent, begins at from or
// before, and has no gap.
func (s *sizedStore) wantMessages(from int64) {
	s.t.Helper()
	q := s.queue()
	if q.Min() > from || q.Max() != s.sent || len(s.Losses()) > 0 {
		s.t.Fatalf("the queue is [%d, %d) with losses %v, want [%d, %d)", q.Min(), q.Max(), s.Losses(), from, s.sent)
	}
	for at := q.Min(); at < s.sent; at++ {
		var records spool.Records
		var m message.Message
		s.must(s.Read(q, at, spool.Limit{Messages: 1}, nil, &records).Err)
		s.must(message.Decode(records.AppendTo(nil), &m))
		records.Release()
		if got := int64(binary.BigEndian.Uint64(m.Body)); got != at {
			s.t.Fatalf("offset %d has message %d", at, got)
		}
	}
}

// verify stops the store and requires that the offline tools find nothing wrong with it.
func (s *sizedStore) verify() {
	s.t.Helper()
	s.stop()
	store, err := offline.Open(s.options.Dir)
	s.must(err)
	defer store.Close()
	_, err = store.Verify(s.t.Context(), func(f offline.Finding) { s.t.Errorf("verify: %s", f) }, nil)
	s.must(err)
}

package classic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func openLeader(t *testing.T, o spool.Options) *spool.Spool {
	t.Helper()
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	if o.SegmentBytes == 0 {
		o.SegmentBytes = testSegment
	}
	o.Role = spool.Leader
	sp, err := spool.Open(o)
	must(t, err)
	background(t, sp.Run)
	return sp
}

// appendMessages appends n messages and returns their log offsets.
func appendMessages(t *testing.T, sp *spool.Spool, n, size int) (offsets []int64) {
	t.Helper()
	for range n {
		var b spool.Batch
		_, err := b.Add(sp.Queue("orders", 0), &message.Message{Body: bytes.Repeat([]byte{'m'}, size)})
		must(t, err, sp.Append(&b))
		offsets = append(offsets, b.Result(0).PhysicalOffset)
	}
	return offsets
}

// rawLog returns a spool's log from offset 0 on, with zeros as padding.
func rawLog(t *testing.T, sp *spool.Spool) (log []byte) {
	t.Helper()
	for int64(len(log)) < sp.End() {
		data, next, err := sp.ReadRaw(log, int64(len(log)), 1<<20)
		must(t, err)
		log = append(data, make([]byte, int(next)-len(data))...)
	}
	return log
}

// A scriptedSlave is the other end of ServeSlave.
type scriptedSlave struct {
	t     *testing.T
	conn  net.Conn
	log   *logReader
	ended chan error

	mu   sync.Mutex
	acks []int64
}

func connectSlave(t *testing.T, sp *spool.Spool, first int64) *scriptedSlave {
	t.Helper()
	ours, theirs := net.Pipe()
	s := &scriptedSlave{t: t, conn: theirs, log: newLogReader(theirs, first), ended: make(chan error, 1)}
	background(t, func(ctx context.Context) error {
		s.ended <- ServeSlave(ctx, ours, sp, discard, func(offset int64) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.acks = append(s.acks, offset)
		})
		return nil
	})
	s.report(first)
	return s
}

func (s *scriptedSlave) report(offset int64) {
	s.t.Helper()
	must(s.t, writeReport(s.conn, offset))
	synctest.Wait()
}

func (s *scriptedSlave) readTo(end int64) []byte {
	s.t.Helper()
	data := make([]byte, end-s.log.offset)
	_, err := io.ReadFull(s.log, data)
	must(s.t, err)
	return data
}

func (s *scriptedSlave) wantAcks(want ...int64) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.acks, want) {
		s.t.Fatalf("acknowledged %v, want %v", s.acks, want)
	}
}

func TestSlaveResumesAtAnyByte(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		sp := openLeader(t, spool.Options{})
		offsets := appendMessages(t, sp, 15, 10_000)
		log := rawLog(t, sp)
		blank := offsets[5] + offsets[1]
		for _, tt := range []struct{ first, boundary int64 }{
			{0, 0}, {1, 0}, {offsets[2], offsets[2]}, {offsets[2] + 3, offsets[2]}, {offsets[8] - 1, offsets[7]},
			{blank, blank}, {blank + 4, blank}, {testSegment - 1, blank}, {testSegment, testSegment},
		} {
			s := connectSlave(t, sp, tt.first)
			if !bytes.Equal(s.readTo(sp.End()), log[tt.first:]) {
				t.Errorf("from offset %d on, the slave got other bytes than the log has", tt.first)
			}
			s.report(sp.End())
			s.wantAcks(tt.boundary, sp.End())
		}
	})
}

func TestOnlyWholeRecordsAreAcknowledged(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		sp := openLeader(t, spool.Options{SegmentBytes: 4 << 20})
		s := connectSlave(t, sp, 0)
		second := appendMessages(t, sp, 2, 3*frameBytes)[1]
		s.readTo(sp.End())
		for _, report := range []int64{frameBytes, second - 1, second + frameBytes, second, 0, sp.End()} {
			s.report(report)
		}
		s.wantAcks(0, second, sp.End())
	})
}

func TestImpossibleOffsetsAreNotAcknowledged(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		sp := openLeader(t, spool.Options{})
		appendMessages(t, sp, 100, 1000)
		for _, first := range []int64{-1, sp.End() + 1, 0x474554202F204854 /* "GET / HT" */} {
			s := connectSlave(t, sp, first)
			if err := <-s.ended; !strings.Contains(err.Error(), fmt.Sprintf("ends at %d, outside", first)) {
				t.Errorf("first offset %d: %v", first, err)
			}
			s.wantAcks()
		}
		// The log has this offset, but the slave has not read that far.
		s := connectSlave(t, sp, 0)
		s.report(sp.End())
		if err := <-s.ended; !strings.Contains(err.Error(), "was sent only up to") {
			t.Error(err)
		}
		s.wantAcks(0)
	})
}

func TestSlaveGetsOnlyFlushedBytes(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		disk, err := faultfs.New(dir)
		must(t, err)
		sp := openLeader(t, spool.Options{Dir: dir, FS: disk, Flush: spool.FlushAsync, FlushInterval: time.Hour})
		s := connectSlave(t, sp, 0)
		for seed := range uint64(8) {
			appendMessages(t, sp, 3, 5000)
			s.readTo(sp.End())
			synctest.Wait()
			image := t.TempDir()
			must(t, disk.Crash(rand.New(rand.NewPCG(seed, 0)), image))
			recovered, err := spool.Open(spool.Options{Dir: image})
			must(t, err)
			if recovered.End() < sp.End() {
				t.Errorf("a power cut leaves the log up to %d, but the slave has it up to %d", recovered.End(), sp.End())
			}
			must(t, recovered.Close())
		}
	})
}

func TestIdleMasterSendsHeartbeatsAndDropsASilentSlave(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		sp := openLeader(t, spool.Options{})
		appendMessages(t, sp, 1, 10)
		s := connectSlave(t, sp, sp.End())
		frames, err := io.ReadAll(s.conn)
		must(t, err)
		if want := bytes.Repeat(appendFrame(nil, sp.End(), nil), 25); !bytes.HasPrefix(frames, want) {
			t.Errorf("the master sent %x", frames)
		}
		if err := <-s.ended; !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("ended with %v", err)
		}
	})
}

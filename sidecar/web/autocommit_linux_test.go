package web

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// A backlog is a topic of numbered messages of 1 KiB, with one reader.
type backlog struct {
	size, next        int64
	passed, committed atomic.Int64
	closed            chan struct{}
}

func (b *backlog) Open(context.Context, ingest.Client, string, string, string) (Reader, error) {
	return backlogReader{b}, nil
}

func (b *backlog) Commit(_ context.Context, _ ingest.Client, _, _, position string) (bool, error) {
	n, err := strconv.ParseInt(position, 10, 64)
	b.committed.Store(n)
	return true, err
}

type backlogReader struct{ *backlog }

func (b backlogReader) Follow(ctx context.Context, _ func(int) error, deliver func([]message.Message) error) (err error) {
	for ; err == nil && ctx.Err() == nil && b.next < b.size; b.next++ {
		err = deliver([]message.Message{{QueueOffset: b.next, Body: []byte(strings.Repeat("x", 1<<10))}})
	}
	if err != nil {
		return err
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

func (b backlogReader) Pass(m *message.Message) string {
	b.passed.Store(m.QueueOffset + 1)
	return ""
}

func (backlogReader) TakeJumps() []Jump { return nil }

func (b backlogReader) Position() string { return fmt.Sprint(b.passed.Load()) }

func (b backlogReader) Commit(context.Context) error {
	b.committed.Store(b.passed.Load())
	return nil
}

func (b backlogReader) Close() { close(b.closed) }

// followBacklog opens a stream with commit=auto over TCP. The reader's host buffers less than 100 messages.
func followBacklog(t *testing.T, size int64) (*backlog, net.Conn) {
	b := &backlog{size: size, closed: make(chan struct{})}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	fixture.Must(t, err)
	d, ended := newDoor(t, ingest.Options{}, Options{Core: b, Listeners: []net.Listener{l}}), make(chan error)
	go func() { ended <- d.Run(t.Context()) }()
	t.Cleanup(func() { fixture.Must(t, <-ended) })
	conn, err := net.Dial("tcp", l.Addr().String())
	fixture.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	fixture.Must(t, conn.(*net.TCPConn).SetReadBuffer(48<<10))
	_, err = fmt.Fprint(conn, "GET /v1/topics/t/events?group=g&commit=auto HTTP/1.1\r\nHost: localhost\r\n\r\n")
	fixture.Must(t, err)
	return b, conn
}

func awaitCount(t *testing.T, count *atomic.Int64, want int64) {
	t.Helper()
	await(time.Minute, func() bool { return count.Load() >= want })
	if count.Load() < want {
		t.Fatalf("the count stays at %d, below %d", count.Load(), want)
	}
}

func TestAutoCommitPassesOnlyWhatTheReadersHostHas(t *testing.T) {
	b, conn := followBacklog(t, 100_000)
	awaitCount(t, &b.passed, 200)
	fixture.Must(t, conn.Close())
	<-b.closed
	if n := b.committed.Load(); n >= 100 {
		t.Errorf("%d messages are committed for a reader that has read none", n)
	}
}

func TestAutoCommitReachesTheEnd(t *testing.T) {
	b, conn := followBacklog(t, 2000)
	awaitCount(t, &b.passed, 200)
	for lines := bufio.NewScanner(conn); lines.Scan() && !strings.Contains(lines.Text(), "id: 2000"); {
	}
	awaitCount(t, &b.committed, 2000)
}

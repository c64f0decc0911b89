package classic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const testSegment = 64 << 10

var discard = slog.New(slog.DiscardHandler)

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// background runs f until stop is called or the test ends. stop returns f's error.
func background(t *testing.T, f func(context.Context) error) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- f(ctx) }()
	stop = sync.OnceValue(func() error { cancel(); return <-ended })
	t.Cleanup(func() { _ = stop() })
	return stop
}

type queueKey struct {
	topic string
	id    int32
}

// An apacheLog is a commit log as Apache's broker writes it: no record CRCs, and old bytes as padding.
type apacheLog struct {
	data []byte
	next map[queueKey]int64
}

// add appends a message, and returns its log offset.
func (l *apacheLog) add(t testing.TB, topic string, queue int32, body string) int64 {
	t.Helper()
	if l.next == nil {
		l.next = map[queueKey]int64{}
	}
	m := message.Message{Topic: topic, QueueID: queue, QueueOffset: l.next[queueKey{topic, queue}], Body: []byte(body), StoreTimestamp: 946684800000}
	l.next[queueKey{topic, queue}]++
	for {
		m.PhysicalOffset = int64(len(l.data))
		rec, err := message.AppendRecord(nil, &m, false)
		must(t, err)
		free := testSegment - len(l.data)%testSegment
		if len(rec)+message.BlankLen <= free {
			l.data = append(l.data, rec...)
			return m.PhysicalOffset
		}
		l.data = append(message.BlankRecord(l.data, int32(free)), bytes.Repeat([]byte{0xEE}, free-message.BlankLen)...)
	}
}

// fill appends n messages of about 1 KiB to queue 0 of a topic.
func (l *apacheLog) fill(t testing.TB, topic string, n int) {
	t.Helper()
	for i := range n {
		l.add(t, topic, 0, fmt.Sprintf("%01000d", i))
	}
}

func (l *apacheLog) deleteTopic(topic string) {
	for key := range l.next {
		if key.topic == topic {
			delete(l.next, key)
		}
	}
}

// bodies returns the readable messages of a queue.
func bodies(t *testing.T, sp *spool.Spool, topic string, queue int32) (found []string) {
	t.Helper()
	q := sp.Queue(topic, queue)
	for at := q.Min(); at < q.Max(); {
		var records spool.Records
		result := sp.Read(q, at, spool.Limit{Messages: 100}, nil, &records)
		records.Each(func(rec []byte) bool {
			v, err := message.ViewOf(rec)
			must(t, err)
			found = append(found, string(v.Body()))
			return true
		})
		records.Release()
		must(t, result.Err)
		at = result.Next
	}
	return found
}

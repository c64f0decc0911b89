package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// damagedWithoutCheckpoint returns a store of ten messages without checkpoint and queues. The fifth is damaged, and a pause follows it.
func damagedWithoutCheckpoint(t *testing.T, pause time.Duration) spool.Options {
	t.Helper()
	now := time.Now()
	o := spool.Options{Dir: t.TempDir(), SegmentBytes: 64 << 10, PackQueues: true, Now: func() time.Time { return now }}
	s, err := spool.Open(o)
	fixture.Must(t, err)
	var fifthEnd int64
	for i := range 10 {
		var b spool.Batch
		_, err := b.Add(s.Queue("orders", 0), &message.Message{Body: fmt.Appendf(nil, "body %-200d", i)})
		fixture.Must(t, err, s.Append(&b))
		if i == 4 {
			fifthEnd, now = b.End(), now.Add(pause)
		}
	}
	fixture.Must(t, stopStore(t.Context(), s), os.Remove(filepath.Join(o.Dir, "checkpoint")), os.RemoveAll(filepath.Join(o.Dir, "queues")))
	flip(t, o.Dir, int(fifthEnd)-100)
	return o
}

func TestSpoolToolsAgreeWithAStartWithoutCheckpoint(t *testing.T) {
	for pause, want := range map[time.Duration][]int{
		2 * time.Minute: {0, 1, 2, 3, 5, 6, 7, 8, 9},
		time.Second:     {0, 1, 2, 3}, // it may be a torn write
	} {
		o := damagedWithoutCheckpoint(t, pause)
		for command, text := range map[string]string{"verify": "good records %d,", "export": ": %d messages"} {
			args := []string{"spool", command, o.Dir}
			if command == "export" {
				args = append(args, filepath.Join(t.TempDir(), "x.sluice"))
			}
			r := call(t, nil, args...)
			if r.code != exitFailure || !strings.Contains(words(r.out), fmt.Sprintf(text, len(want))) || !strings.Contains(r.err, "CRC differs") {
				t.Errorf("pause %v: %s exits with %d:\n%s%s", pause, command, r.code, r.out, r.err)
			}
		}
		if r := call(t, nil, "spool", "dump", o.Dir); r.code != exitFailure || !slices.Equal(found(t, r.out), want) {
			t.Errorf("pause %v: dump exits with %d and has %v, want %v", pause, r.code, found(t, r.out), want)
		}
		s, err := spool.Open(o)
		fixture.Must(t, err)
		var records spool.Records
		s.Read(s.Queue("orders", 0), 0, spool.Limit{Messages: 10}, nil, &records)
		if records.Len() != len(want) {
			t.Errorf("pause %v: a start recovers %d messages, want %d", pause, records.Len(), len(want))
		}
		records.Release()
		fixture.Must(t, s.Close())
	}
}

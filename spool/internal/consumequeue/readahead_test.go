package consumequeue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
)

// Entries that were read ahead equal the stored ones, whatever happens to their queues between two reads.
func TestReadAheadReturnsTheStoredEntries(t *testing.T) {
	eachLayout(t, func(t *testing.T, f *fixture) {
		rng := rand.New(rand.NewPCG(1, 2))
		queues := []*Queue{f.Queue("A", 0), f.Queue("A", 1), f.Queue("A", readAheadWindows)} // two share a window
		for step := range 3000 {
			q := queues[rng.IntN(len(queues))]
			switch n := rng.IntN(200); {
			case n == 0:
				_, err := f.DeleteTopic("A", func() bool { return false })
				must(t, err)
			case n < 30 || q.DispatchedMax() == 0:
				f.base.Append(t, TargetOf(q), &message.Message{Body: []byte("x")})
				must(t, f.DispatchAll())
			case n < 40:
				must(t, f.rewriteEntry(q, rng.Int64N(q.DispatchedMax()), Entry{LogOffset: f.log.End() - 1, Size: int32(step)}))
			default:
				at, buf := rng.Int64N(q.DispatchedMax()), make([]byte, 2*EntrySize)
				count, err := f.readEntriesAhead(q, at, buf[:min(q.DispatchedMax()-at, 2)*EntrySize])
				must(t, err)
				for i := range max(count, 1) {
					want, err := f.EntryAt(q, at+int64(i))
					if got := DecodeEntry(buf[i*EntrySize:]); got != want || err != nil {
						t.Fatalf("step %d: entry %d of queue %d is %+v, want %+v (%v)", step, at+int64(i), q.id, got, want, err)
					}
				}
			}
		}
	})
}

// A topic that is deleted and filled again between two reads needs no repair.
func TestReadAheadEndsWithItsTopic(t *testing.T) {
	eachLayout(t, func(t *testing.T, f *fixture) {
		q := f.Queue("A", 0)
		for round := range 2 {
			text := fmt.Sprint(round)
			f.put(q, slices.Repeat([]string{text}, 5)...)
			var records commitlog.Records
			must(t, f.Read(q, 0, Limit{Messages: 1}, nil, &records).Err)
			records.Release()
			if got := f.texts(q); got != strings.Repeat(text, 5) || f.Stats().Repaired != 0 {
				t.Errorf("read %q after %d repairs", got, f.Stats().Repaired)
			}
			_, err := f.DeleteTopic("A", func() bool { return false })
			must(t, err)
		}
	})
}

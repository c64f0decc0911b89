package streams

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const (
	// publishEvery is the least time between two sets of gap records.
	publishEvery = 10 * time.Second
	// publishPatience is how long gaps wait for a sign of life of an upstream, which may also
	// be the acknowledgement of some of their messages.
	publishPatience = time.Minute
	// publishAtOnce records fit into the smallest segment that is of use.
	publishAtOnce = 16
)

// runPublisher puts gaps into GapTopic when it is told that some wait.
func (t *Table) runPublisher(ctx context.Context, waiting wake.Signal) {
	failing := false
	for waiting.Wait(ctx) {
		for since := time.Now(); t.ledger.read().due(t.o.Now()) > 0; {
			pause := roundEvery
			if t.publishable(time.Since(since)) {
				err := t.publish(ctx)
				if err != nil && !failing && ctx.Err() == nil {
					t.log.Warn("cannot publish gap records; retrying", "err", err)
				}
				if failing = err != nil; !failing {
					pause, since = publishEvery, time.Now()
				}
			}
			if !t.await(ctx, nil, pause) {
				return
			}
		}
	}
}

// publishable is false while no upstream has taken the last records. So an outage of any length
// leaves one set of records in the log, and one of open gaps that grow.
func (t *Table) publishable(waited time.Duration) bool {
	if q := t.spool.LookupQueue([]byte(GapTopic), 0); q != nil && len(q.Cursors()) > 0 &&
		!slices.ContainsFunc(q.Cursors(), func(c *spool.Cursor) bool { return c.Offset() >= q.Tail().Next }) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	quiet := !slices.ContainsFunc(t.layout.Load().streams, func(s *Stream) bool { return s.held.messages > 0 })
	return t.Of(GapTopic).takesLocked(amount{}) && (t.heard.Load() || quiet && waited >= roundEvery || waited >= publishPatience)
}

// publish makes messages of the gaps that wait. Line by line, and what a power cut after each leaves:
//
//	numbers and ids written    they are published after the start
//	records stored, flushed    they are published once more, with the same numbers and ids
//	Published written          nothing left to do
func (t *Table) publish(ctx context.Context) error {
	gaps, err := t.number()
	stored := int64(0)
	for some := range slices.Chunk(gaps, publishAtOnce) {
		if err = t.store(ctx, some); err != nil {
			break
		}
		stored = some[len(some)-1].Number
	}
	if stored == 0 {
		return err
	}
	if err := commit.Barrier(ctx, t.spool); err != nil {
		return err
	}
	t.work.Lock()
	defer t.work.Unlock()
	t.ledger.note(func(b *book) {
		b.Published = stored
		b.forget(keptGaps)
	})
	return cmp.Or(t.ledger.flush(), err)
}

// number returns the gaps that are numbered and not published. Without any it closes the open ones that are due.
func (t *Table) number() ([]Gap, error) {
	t.work.Lock()
	defer t.work.Unlock()
	t.creditArrivals()
	if b := t.ledger.read(); b.Numbered == b.Published {
		err := t.ledger.write(func(b *book) {
			open := b.waiting()
			var closed, deferred []Gap
			for _, g := range open {
				if g.deferred(t.o.Now()) {
					deferred = append(deferred, g)
					continue
				}
				b.Numbered++
				g.Number, g.ID = b.Numbered, fmt.Sprintf("%016X%016X", rand.Uint64(), rand.Uint64())
				closed = append(closed, g)
			}
			copy(open, append(closed, deferred...))
		})
		if err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(slices.Clone(t.ledger.read().waiting()), func(g Gap) bool { return g.Number == 0 }), nil
}

func (t *Table) store(ctx context.Context, gaps []Gap) error {
	records := make([]message.Message, len(gaps))
	for i, g := range gaps {
		body, err := json.Marshal(g)
		if err != nil {
			return err
		}
		props := message.AppendProperty(nil, message.PropertyUniqueKey, g.ID)
		props = message.AppendProperty(props, message.PropertyTags, string(g.Cause))
		records[i] = message.Message{BornTimestamp: g.Until.UnixMilli(), Properties: props, Body: body}
	}
	_, err := t.engine.PutReserved(ctx, GapTopic, netip.MustParseAddrPort("127.0.0.1:0"), records)
	return err
}

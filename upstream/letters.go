package upstream

import (
	"context"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// openLetters comes before the lanes, which park in it; it calls them only once it runs.
func (r *Router) openLetters(settings deadletters.Settings) (*deadletters.Store, error) {
	return deadletters.Open(deadletters.Options{
		Settings: settings, Dir: filepath.Join(r.o.Dir, "dead-letters"), FS: r.o.FS, Logger: r.o.Logger, Cursors: r.spool.Cursors,
		Send: func(ctx context.Context, upstream string, batch []message.Message, kind deadletters.Attempt) (int, error) {
			return r.Lanes.Resend(ctx, upstream, batch, kind)
		},
		Publish: func(ctx context.Context, topic string, notice message.Message) error {
			if err := r.ensureTopic(topic); err != nil {
				return err
			}
			if _, err := r.role.Engine.Put(ctx, topic, netip.AddrPort{}, []message.Message{notice}); err != nil {
				return err
			}
			return commit.Barrier(ctx, r.spool)
		},
		Lost: func(ctx context.Context, l deadletters.Loss) error {
			if l.Topic == streams.GapTopic { // the gap stays listed, and a record of its record would be rejected too
				return nil
			}
			return r.Streams.Lost(ctx, streams.Gap{
				Topic: l.Topic, Queue: l.Queue, From: l.From, To: l.To, Bytes: l.Bytes, Upstream: l.Upstream, Cause: streams.DeadLetter,
			})
		},
		MayRetry: func(topic string, stored time.Time) bool {
			p := r.Streams.Policy(topic)
			return p.Order != streams.LatestWins && (p.TTL == 0 || time.Since(stored) < p.TTL)
		},
		Late: func(l deadletters.Loss) {
			source := forward.Source{Topic: l.Topic, Queue: int(l.Queue)}
			r.Edge.Ledger(l.Upstream).Report(source, l.From, l.To, forward.CauseReordered)
		},
		Expendable: func(topic string) bool { return r.Streams.Policy(topic).WhenFull == streams.DropOldest },
	})
}

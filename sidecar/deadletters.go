package sidecar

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
func (s *forwarding) openLetters(o Options) (err error) {
	s.letters, err = deadletters.Open(deadletters.Options{
		Settings: o.DeadLetters, Dir: filepath.Join(o.Dir, "dead-letters"), FS: o.FS, Logger: o.Logger, Cursors: s.spool.Cursors,
		Send: func(ctx context.Context, upstream string, batch []message.Message) (int, error) {
			return s.lanes.Resend(ctx, upstream, batch)
		},
		SendHeld: func(ctx context.Context, upstream string, batch []message.Message) (int, error) {
			return s.lanes.SendHeld(ctx, upstream, batch)
		},
		SendTrial: func(ctx context.Context, upstream string, batch []message.Message) (int, error) {
			return s.lanes.Retry(ctx, upstream, batch)
		},
		Publish: func(ctx context.Context, topic string, notice message.Message) error {
			if err := s.ensureTopic(topic); err != nil {
				return err
			}
			if _, err := s.engine.Put(ctx, topic, netip.AddrPort{}, []message.Message{notice}); err != nil {
				return err
			}
			return commit.Barrier(ctx, s.spool)
		},
		Lost: func(ctx context.Context, l deadletters.Loss) error {
			if l.Topic == streams.GapTopic { // the gap stays listed, and a record of its record would be rejected too
				return nil
			}
			return s.streams.Lost(ctx, streams.Gap{
				Topic: l.Topic, Queue: l.Queue, From: l.From, To: l.To, Bytes: l.Bytes, Upstream: l.Upstream, Cause: streams.DeadLetter,
			})
		},
		MayRetry: func(topic string, stored time.Time) bool {
			p := s.policy(topic)
			return p.Order != streams.LatestWins && (p.TTL == 0 || time.Since(stored) < p.TTL)
		},
		Late: func(l deadletters.Loss) {
			source := forward.Source{Topic: l.Topic, Queue: int(l.Queue)}
			s.edge.Ledger(l.Upstream).Report(source, l.From, l.To, forward.CauseReordered)
		},
		Expendable: func(topic string) bool { return s.streams.Of(topic).Policy().WhenFull == streams.DropOldest },
	})
	return err
}

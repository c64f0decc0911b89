package sidecar

import (
	"path/filepath"

	"github.com/sluicemq/sluice/internal/delivery/undelivered"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/sidecar/lanes"
	"github.com/sluicemq/sluice/sidecar/streams"
	"github.com/sluicemq/sluice/spool"
)

type (
	// A LaneRule sends topics to an upstream.
	LaneRule = lanes.Rule
	// An Upstream is a destination of lanes.
	Upstream = lanes.Upstream
)

// openLanes makes the lanes, behind the engine.
func (s *Sidecar) openLanes(o Options, sp *spool.Spool) (err error) {
	s.lanes, err = lanes.New(lanes.Options{
		Settings: lanes.Settings{Rules: o.Lanes, Upstreams: o.Upstreams},
		Dir:      filepath.Join(o.Dir, "lanes"), FS: o.FS, Streams: s.streams, Letters: s.letters, Defer: s.letters.Defer, GaveUp: s.streams.GaveUp,
		Policy:   func(topic string) *streams.Policy { return s.streams.Of(topic).Policy() },
		Accepted: func() int64 { return s.engine.Totals().Stored },
		Losses:   func() (gaps, deadLetters int64) { return s.streams.Status().Gaps, int64(s.letters.Status().Messages) },
		Dropped:  s.streams.Dropped,
		Report: func() (health.List, undelivered.Summary) {
			r := s.monitor.Snapshot()
			return r.Health, r.Remaining()
		},
		Expiry:        s.streams,
		Barrier:       s.topics.barrier,
		Independent:   s.topics.counts.keys.IsOriginQueue,
		Ledger:        s.edge.Ledger,
		Commands:      s.expiry,
		TakesCommands: func(upstream string) bool { return s.downlinks.TakesCommands(upstream) },
		CopyAt:        s.edge.CopyAt,
		Logger:        o.Logger, DelayLevels: o.DelayLevels, Handover: o.Replication != nil,
	}, sp)
	return err
}

package sidecar

import (
	"github.com/sluicemq/sluice/sidecar/streams"
	"github.com/sluicemq/sluice/spool"
)

// openStreams comes before the engine, whose gate they are; they are attached when the lanes are there.
func (s *Sidecar) openStreams(o Options, sp *spool.Spool) (err error) {
	var peers func() ([]streams.Settings, bool)
	if o.Replication != nil {
		peers = o.Replication.PeerStreams
	}
	s.streams, err = streams.New(streams.Options{
		Settings: o.Streams, Spool: sp, Dir: o.Dir, FS: o.FS, Logger: o.Logger,
		Delayed: s.pendingDelays, Peers: peers, BeforeDrop: s.edge.SaveAcknowledged,
		Readers: func(topic string) []string {
			if s.lanes == nil { // the engine recovers; lanes make their cursors before anything runs
				return nil
			}
			return s.lanes.Readers(topic)
		},
	})
	return err
}

package sidecar

import (
	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/upstream/streams"
)

// openStreams comes before the engine, whose gate they are; they are attached when the lanes are there.
func (s *forwarding) openStreams(o Options, delayed func(match func(topic string) bool) delay.Pending) (err error) {
	var peers func() ([]streams.Settings, bool)
	if o.Replication != nil {
		peers = o.Replication.PeerStreams
	}
	s.streams, err = streams.New(streams.Options{
		Settings: o.Streams, Spool: s.spool, Dir: o.Dir, FS: o.FS, Logger: o.Logger,
		Delayed: delayed, Peers: peers, BeforeDrop: s.edge.SaveAcknowledged,
		Readers: func(topic string) []string {
			if s.lanes == nil { // the engine recovers; lanes make their cursors before anything runs
				return nil
			}
			return s.lanes.Readers(topic)
		},
	})
	return err
}

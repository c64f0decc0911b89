package sidecar

import (
	"github.com/sluicemq/sluice/internal/console/source"
	"github.com/sluicemq/sluice/sidecar/status"
)

// ConsoleSource returns the parts that the console shows.
func (s *Sidecar) ConsoleSource() *source.Sidecar {
	return &source.Sidecar{
		Store: s.engine.Queries(), Letters: s.letters, Gaps: s.streams.Gaps,
		Lanes: func(topics []string) []status.Lane { return s.monitor.Estimate(s.lanes.StatusOf(topics)) },
	}
}

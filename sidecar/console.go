package sidecar

import (
	"github.com/sluicemq/sluice/internal/observe/console/source"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/sidecar/web"
)

// ConsoleSource returns the parts that the console shows.
func (s *Sidecar) ConsoleSource() *source.Sidecar { return s.consoleSource() }

// ConsoleSource returns the parts that the console shows, or nil if the broker has never had routes.
func (r *Router) ConsoleSource() *source.Sidecar {
	if p := r.parts.Load(); p != nil {
		return p.consoleSource()
	}
	return nil
}

func (s *forwarding) consoleSource() *source.Sidecar {
	return &source.Sidecar{
		Store: s.engine.Queries(), Letters: s.letters, Gaps: s.streams.Gaps,
		Lanes: func(topics []string) []status.Lane { return s.monitor.Estimate(s.lanes.StatusOf(topics)) },
	}
}

// HTTPInput returns the authenticator of the HTTP input, or nil if that input is disabled.
func (s *Sidecar) HTTPInput() *ingest.Door {
	if s.http == nil {
		return nil
	}
	return s.ingest.Door(web.Name)
}

// HTTPInput is Sidecar.HTTPInput for a standby.
func (s *Standby) HTTPInput() *ingest.Door {
	if s.o.HTTP.Listen == "" && s.o.HTTP.Unix.Path == "" {
		return nil
	}
	return s.ingest.Door(web.Name)
}

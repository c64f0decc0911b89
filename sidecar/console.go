package sidecar

import (
	"github.com/sluicemq/sluice/internal/observe/console/source"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/web"
)

// ConsoleSource returns the parts that the console shows.
func (s *Sidecar) ConsoleSource() *source.Routes { return s.router.ConsoleSource() }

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

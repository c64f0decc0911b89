package sidecar

import (
	"path/filepath"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/uploads"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/spool"
)

// openUploads is needed without the HTTP input too, because an earlier run may have left an upload open.
func (s *Sidecar) openUploads(o Options) (err error) {
	s.uploads, err = uploads.Open(uploads.Options{
		File:  state.NewFileWithDir(o.FS, filepath.Join(o.Dir, uploads.Path), o.Logger),
		Spool: s.spool, Router: s.router, MaxMessage: o.MaxMessage, Logger: o.Logger,
		Door:   func() *ingest.Door { return s.ingest.Door(web.Name) },
		Unread: func() []spool.Unread { return append(s.engine.Unread(s.waiting.Has), s.waiting.Unread()...) },
	})
	return err
}

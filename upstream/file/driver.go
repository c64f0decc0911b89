// Package file is the driver for a directory. It assembles the pieces of uploads (package filepiece), and makes a file
// of any other message.
//
//	DIR/ORIGIN/NAME                  a whole, verified file
//	DIR/.sluice/lock                 held while a cursor changes, or a file is published
//	DIR/.sluice/ID/                  the state; its random name identifies the directory (directory.go)
//	DIR/.sluice/ID/cursors/          a cursor for each source (cursor.go)
//	DIR/.sluice/ID/staged/           files that are not published yet
//	DIR/.sluice/ID/closed/XX/        a marker for each upload that is complete or broken (upload.go)
//
// A request takes three steps. A power cut leaves:
//
//	write and sync staged files   the old cursor; the messages come again, and are written to the same places
//	save the cursor               with the list of staged files that are complete; opening the cursor publishes them
//	rename those files            each under one of its two names
//
// Lock order: a source's State, Driver.writing, the lock file. All other locks are leaves.
package file

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
)

// Options configure a Driver.
type Options struct {
	Dir string // clean and absolute; the driver does not create it
	// FS returns the file system of Dir for one use. If it is nil, that is a segment.Root.
	FS func(dir string) (segment.FS, error)
	// Timeout limits the wait for another process's lock; default 10 s.
	Timeout time.Duration
	Logger  *slog.Logger // nil: discard
}

// siteName is Site.Broker for all directories.
const siteName = "file"

// inspectionInterval is how often the cursors of idle sources are read, because nothing else shows a restore.
const inspectionInterval = time.Minute

// A Driver writes to one directory.
type Driver struct {
	*forward.Core
	o       Options
	site    forward.Site
	writing longlock.Mutex // keeps the goroutines of this process from polling the lock file

	identityMu sync.Mutex
	identity   string // the ID, once a cursor has been opened

	abandoned atomic.Pointer[[]abandonedUpload]
}

// New returns a Driver. It does not look at the directory.
func New(o Options) *Driver {
	o.Timeout = cmp.Or(o.Timeout, 10*time.Second)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	d := &Driver{o: o, site: forward.Site{Broker: siteName, Cluster: int64(xxhash.Sum64String(o.Dir))}}
	d.Core = forward.New(d, o.Logger)
	d.UseSettings(o.Dir)
	return d
}

// Reset does nothing, because the directory is opened for each use.
func (d *Driver) Reset(forward.Remedy) {}

// Features implements forward.Sender.
func (d *Driver) Features() forward.Features {
	return forward.Features{
		Destination: siteName + " " + d.o.Dir,
		UseLedger:   d.UseLedger,
		Confirm:     d.Audit,
		Problems:    d.problems,
		Probe:       d.verify,
		Verify:      func(ctx context.Context, _ string) error { return d.verify(ctx) },
	}
}

// verify checks that the directory is the right one, and may be written.
func (d *Driver) verify(ctx context.Context) error {
	return d.use(func(dir *directory) error {
		return dir.locked(ctx, func() error { return nil })
	})
}

// Questions implements forward.Auditor.
func (d *Driver) Questions() forward.Questions {
	return forward.Questions{
		Inspect:        func(context.Context) {}, // each pass reads the cursors
		NextInspection: func(last, _ time.Time) time.Time { return last.Add(inspectionInterval) },
		FindCursor:     d.findCursor,
		OneReceiver:    true,
	}
}

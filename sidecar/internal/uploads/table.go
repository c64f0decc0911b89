// Package uploads stores files as the messages of package filepiece.
//
// Every upload that has stored a piece gets a closing message. A state file lists the uploads that still need one, and
// the complete ones that may still wait in the spool. A power cut after each step leaves:
//
//	upload saved as open       an upload that the next start closes as broken
//	pieces stored              the same
//	closing message flushed    the same; the receiver ignores an error that follows a complete file
//	upload saved as complete   a file whose repeats are recognized
package uploads

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream"
)

// Path is that of the state file within a store. Slaves of earlier releases accept an unknown file only in this directory.
const Path = "lanes/uploads.json"

const (
	// maxOpen bounds the uploads without a closing message, and so the memory of their batches.
	maxOpen = 32
	// maxComplete bounds the files whose repeats are recognized.
	maxComplete = 1000
	// closeTimeout is how long the request of a broken upload waits for its closing message to be stored.
	closeTimeout = time.Second
	// saveTimeout is how long a request waits for the state file, whose save waits for a missing slave without limit.
	saveTimeout = 30 * time.Second
)

// Options configure a Table. All are required.
type Options struct {
	File       *state.File
	Spool      *spool.Spool
	Router     *upstream.Router
	Door       func() *ingest.Door   // it is only called when there is something to store
	Unread     func() []spool.Unread // what the spool keeps for local consumers
	MaxMessage int                   // bytes of one body
	Logger     *slog.Logger
}

// A Table has the uploads of a sidecar. It is safe for concurrent use, and its lock is a leaf.
type Table struct {
	o         Options
	pieceSize int
	saver     *state.Saver
	broken    wake.Signal // an upload waits for Run to close it

	mu       sync.Mutex
	open     []*openUpload
	complete []completeUpload // oldest first
}

// An openUpload has no closing message yet. The fields after Name are guarded by Table.mu.
type openUpload struct {
	ID     string `json:"id"`
	Topic  string `json:"topic"`
	Name   string `json:"name"`
	Offset int64  `json:"offset"`          // bytes that are stored; after a crash, a lower bound
	Error  string `json:"error,omitempty"` // why it is broken; empty while it is in progress

	saved bool // it belongs into the state file, because it may have stored pieces
	claim claim
}

// tableFile is the content of the state file.
type tableFile struct {
	Open     []openUpload     `json:"open"`
	Complete []completeUpload `json:"complete"`
}

// Open reads the state file. The uploads that it lists as open are broken.
func Open(o Options) (*Table, error) {
	saved, err := state.LoadValue[tableFile](o.File)
	if err != nil {
		return nil, fmt.Errorf("open the list of uploads: %w", err)
	}
	t := &Table{o: o, pieceSize: min(filepiece.Size, o.MaxMessage), broken: wake.NewSignal(), complete: saved.Complete}
	t.saver = state.NewSaver(state.SaverOptions{
		Save: t.write, Retry: 10 * time.Second, Logger: o.Logger, Subject: "the list of uploads", Effect: "uploads are rejected",
	})
	for _, u := range saved.Open {
		if u.Error == "" {
			u.Error = "the sidecar stopped during the upload"
		}
		u.saved = true
		t.open = append(t.open, &u)
	}
	return t, nil
}

// Run saves the state file and closes broken uploads, until ctx ends.
func (t *Table) Run(ctx context.Context) {
	var saving sync.WaitGroup
	defer saving.Wait()
	saving.Go(func() { _ = t.saver.Run(ctx) }) // it logs a failure, and the next start closes the uploads again
	pauses := wake.Backoff{Min: time.Second, Max: 30 * time.Second}
	for ctx.Err() == nil {
		if t.closeAllBroken(ctx) {
			pauses.Reset()
			t.broken.Wait(ctx)
		} else {
			wake.Sleep(ctx, pauses.Next())
		}
	}
}

// closeAllBroken tries to close each broken upload, and reports whether all are closed.
func (t *Table) closeAllBroken(ctx context.Context) (all bool) {
	t.mu.Lock()
	broken := slices.DeleteFunc(slices.Clone(t.open), func(u *openUpload) bool { return u.Error == "" })
	t.mu.Unlock()
	all = true
	for _, u := range broken {
		all = t.closeBroken(ctx, u, u.Error) && all
	}
	return all
}

// abort closes an upload as broken, or leaves that to Run. It also tries after ctx has ended, because a stop of the
// sidecar ends its requests before its spool.
func (t *Table) abort(ctx context.Context, u *openUpload, cause string) {
	t.o.Logger.Warn("an upload is broken; its receiver will discard the pieces", "topic", u.Topic, "name", u.Name, "cause", cause)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	if t.closeBroken(ctx, u, cause) {
		return
	}
	t.mu.Lock()
	u.Error, u.claim = cause, claim{}
	t.mu.Unlock()
	t.saver.Soon()
	t.broken.Notify()
}

// closeBroken stores the closing message of a broken upload, and reports whether the upload has left the table.
func (t *Table) closeBroken(ctx context.Context, u *openUpload, cause string) bool {
	closing := t.message(u, filepiece.Piece{Offset: u.Offset, Error: cause}, fmt.Appendf(nil, "The upload of %s is broken: %s.\n", u.Name, cause))
	_, err := t.put(ctx, ingest.Client{Trusted: true}, u.Topic, []ingest.Message{closing})
	if err == nil {
		err = commit.Barrier(ctx, t.o.Spool)
	}
	if err != nil {
		t.o.Logger.Debug("cannot store the closing message of a broken upload; retrying", "topic", u.Topic, "name", u.Name, "err", err)
		return false
	}
	t.remove(u)
	return true
}

// remove forgets an upload that needs no closing message any more. It does not wait for the disk.
func (t *Table) remove(u *openUpload) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open = slices.DeleteFunc(t.open, func(other *openUpload) bool { return other == u })
	if u.saved {
		t.saver.Soon()
	}
}

// saveOpen makes it durable that an upload needs a closing message.
func (t *Table) saveOpen(ctx context.Context, u *openUpload) error {
	t.mu.Lock()
	u.saved = true
	t.saver.Changed()
	t.mu.Unlock()
	return t.awaitSave(ctx)
}

// awaitSave returns nil once the changes so far are durable.
func (t *Table) awaitSave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	return t.saver.Sync(ctx)
}

// write is the saver's function.
func (t *Table) write() error {
	t.mu.Lock()
	t.saver.Include()
	snapshot := tableFile{Complete: slices.Clone(t.complete)}
	for _, u := range t.open {
		if u.saved {
			snapshot.Open = append(snapshot.Open, *u)
		}
	}
	t.mu.Unlock()
	return t.o.File.Save(state.JSON(snapshot))
}

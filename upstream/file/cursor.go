package file

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A cursor is the content of a source's file. Saving it commits a request.
type cursor struct {
	Source      string `json:"source"`
	Ticket      int64  `json:"ticket"`
	Next        int64  `json:"next"`
	Fingerprint int64  `json:"fingerprint"`
	// Complete are the files that the last request has completed. They may still be staged.
	Complete []completeFile `json:"complete,omitempty"`
}

// expect fails if another sender has opened the cursor, or the directory has been restored.
func (c *cursor) expect(ticket, next int64) error {
	if c.Ticket != ticket || c.Next != next {
		return &forward.StaleError{Err: fmt.Errorf("%w: the cursor in the directory has changed", forward.ErrFenced)}
	}
	return nil
}

// cursorName returns the value of forward.Cursor.Cursor.
func (d *Driver) cursorName(source string) string { return d.Ledger().Edge() + "/" + source }

// load decodes a state file into value, which stays as it is if there is none. The result saves the next version.
func (dir *directory) load(path string, value any) (save func() error, err error) {
	file := segment.NewStateFile(dir.fs, path)
	_, _, err = file.Load(func(text []byte) error { return segment.DecodeState(text, value) })
	return func() error {
		text, err := encode(value)
		if err != nil {
			return err
		}
		return file.Save(text)
	}, err
}

// encode returns the JSON of a struct, with a checksum.
func encode(value any) ([]byte, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	return segment.EncodeState(text), nil
}

func (dir *directory) loadCursor(source string) (c *cursor, save func() error, err error) {
	c = &cursor{Source: dir.cursorName(source)}
	save, err = dir.load(dir.state(cursorsDir, digestOf(c.Source)), c)
	return c, save, err
}

// changeLocked applies f to a source's cursor, saves it, and publishes its complete files.
func (dir *directory) changeLocked(ctx context.Context, source string, f func(*cursor) error) error {
	c, save, err := dir.loadCursor(source)
	if err == nil {
		err = f(c)
	}
	if err == nil {
		err = save()
	}
	if err == nil {
		err = dir.publishLocked(ctx, c.Complete)
	}
	return err
}

// open fences the earlier requests of a source, finishes the last one, and returns the cursor.
func (d *Driver) open(ctx context.Context, source string) (opened forward.Cursor, err error) {
	err = d.use(func(dir *directory) error {
		return dir.locked(ctx, func() error {
			if err := dir.prepareLocked(); err != nil {
				return err
			}
			return dir.changeLocked(ctx, source, func(c *cursor) error {
				c.Ticket = 1 + rand.Int64N(math.MaxInt64) // a counter would repeat after a restore
				opened = forward.Cursor{Store: d.storePrefix() + dir.id, Cursor: c.Source, Ticket: c.Ticket, Next: c.Next, Fingerprint: c.Fingerprint}
				c.Complete, err = dir.withoutRestaged(ctx, c.Complete)
				return err
			})
		})
	})
	if err != nil {
		return forward.Cursor{}, err
	}
	return opened, d.Ledger().AfterClaim()
}

// commit replaces a source's cursor with to, if it still has to's ticket and is at an offset.
func (dir *directory) commit(ctx context.Context, source string, at int64, to cursor) error {
	return dir.locked(ctx, func() error {
		return dir.changeLocked(ctx, source, func(c *cursor) error {
			if err := c.expect(to.Ticket, at); err != nil {
				return err
			}
			to.Source = c.Source
			*c = to
			return nil
		})
	})
}

// findCursor implements forward.Questions.FindCursor.
func (d *Driver) findCursor(ctx context.Context, q *forward.CursorQuery) (read forward.ReadCursor, err error) {
	source := q.Ledger.SourceName(q.Note)
	if q.Site.Broker != siteName || q.Site.Cluster != d.site.Cluster || q.Site.Cursor != d.cursorName(source) {
		return nil, nil
	}
	err = d.use(func(dir *directory) error {
		c, _, err := dir.loadCursor(source)
		if err == nil && (q.Unchecked || c.Next < q.Landed) {
			read = func() (forward.Cursor, error) { return d.open(ctx, source) }
		}
		return err
	})
	return read, err
}

package http

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

// siteName is the forward.Site.Broker of every HTTP input. No broker can have that name.
const siteName = "an HTTP input"

// askAgainAfter is how long a server without cursors is not asked for one. It may be upgraded.
const askAgainAfter = 10 * time.Minute

var errNoCursors = errors.New("the server keeps no cursors")

// inputState is what the last request for a cursor has shown.
type inputState struct {
	boot atomic.Int64 // of the input's process

	mu         sync.Mutex
	plainUntil time.Time
}

// mayKeepCursors reports whether the URL may be that of an input with cursors. Those take batches, which allow no query.
func (d *Driver) mayKeepCursors() bool {
	d.input.mu.Lock()
	defer d.input.mu.Unlock()
	return d.url.Input && d.url.Example.RawQuery == "" && !time.Now().Before(d.input.plainUntil)
}

// openCursor asks for the cursor of a source, which fences all its earlier requests. Only a response that a
// working server gives means errNoCursors: a proxy's error or a login page must not end exactly-once delivery.
func (d *Driver) openCursor(ctx context.Context, source string) (forward.Cursor, error) {
	header := http.Header{httpforward.HeaderEdge: {d.Ledger().Edge()}, httpforward.HeaderSource: {url.QueryEscape(source)}}
	r, _, err := d.client.do(ctx, call{method: http.MethodOptions, url: d.url.Example, header: header})
	if err != nil {
		return forward.Cursor{}, err
	}
	d.input.mu.Lock()
	defer d.input.mu.Unlock()
	switch {
	case r.ok() && r.fromInput():
		c, err := httpforward.ParseCursor(r.header.Get(httpforward.HeaderCursor))
		if err == nil && d.input.boot.Swap(c.Boot) != c.Boot {
			d.AuditNow()
		}
		return forward.CursorOf(c), err
	case r.ok() && !httpapi.IsHTML(r.header), r.status == http.StatusMethodNotAllowed, r.status == http.StatusNotImplemented:
		if d.input.plainUntil.IsZero() {
			d.o.Logger.Warn("the HTTP input keeps no cursors; delivering at least once until it is upgraded, or its proxy passes OPTIONS")
		}
		d.input.plainUntil = time.Now().Add(askAgainAfter)
		return forward.Cursor{}, errNoCursors
	}
	return forward.Cursor{}, fmt.Errorf("cannot open a cursor with OPTIONS: %w", r)
}

// cluster returns the value of forward.Site.Cluster. Another store at the same destination has lost the messages.
func (d *Driver) cluster() int64 { return int64(xxhash.Sum64String(d.destination)) }

// claimCursor opens the cursor of a source, unless this sidecar is a deposed master.
func (d *Driver) claimCursor(ctx context.Context, n *forward.Note) (forward.Cursor, error) {
	if !d.mayKeepCursors() {
		return forward.Cursor{}, errNoCursors
	}
	c, err := d.openCursor(ctx, d.Ledger().SourceName(n))
	if err == nil {
		err = d.Ledger().AfterClaim()
	}
	return c, err
}

// verifySluice is forward.Features.VerifySluice.
func (d *Driver) verifySluice(ctx context.Context, _ string) error {
	if !d.mayKeepCursors() {
		return forward.ErrNoCursor
	}
	if d.Ledger().OnlyUsedCursors(d.cluster()) {
		return nil
	}
	_, err := d.openCursor(ctx, "probe")
	if errors.Is(err, errNoCursors) {
		return forward.ErrNoCursor
	}
	return err
}

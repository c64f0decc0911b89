// Package http is the driver for HTTP servers. Another sidecar's HTTP input keeps cursors, and so receives each
// message once (cursor.go). Any other server receives at least once.
//
//	publisher.go ─▶ round.go ─▶ encode.go, join.go ─▶ client.go ─▶ pool.go ─▶ link
//	     ├─ points.go, overtaken.go
//	     └─ request.go ─▶ package httpapi, classify.go, items.go, leftover.go, limits.go, portal.go
//
// Each source has one round of requests in flight. Its State is locked before writeHistory.sending. All other locks are leaves.
package http

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

// Options configure a Driver. Only URL is required.
type Options struct {
	// URL is a template, with placeholders such as {topic} in its path and query.
	URL string
	// User and Password are for basic authentication. Token is a bearer token.
	User, Password, Token string
	// Headers are added to every request. Their values are treated as secrets.
	Headers http.Header
	// Lines sends batches as JSON lines instead of one body per request. An input with cursors always gets lines.
	Lines bool
	// Raw sends batches of bodies as they are, one to a line. It excludes Lines.
	Raw  bool
	Gzip bool
	TLS  *tls.Config // for an https URL; nil: the system's roots
	// MaxBatchBytes bounds the body of a request with several messages, before compression. The default is 1 MiB.
	MaxBatchBytes int
	// Timeout bounds connecting, and the time in which a request makes no progress. The default is 10 s.
	Timeout time.Duration
	Network sockets.Network // nil: the operating system's
	Logger  *slog.Logger
}

// A Driver forwards to one URL template. It implements forward.Sender.
type Driver struct {
	*forward.Core
	o           Options
	url         *httpforward.URL
	destination string
	client      *client

	size     *sizeLimit
	width    widthLimit
	latency  latency
	input    inputState
	verified verification
	pages    pageHistory
	memories sync.Map // the *memory of a forward.Source
}

// New returns a Driver. It opens no connection.
func New(o Options) (*Driver, error) {
	o.MaxBatchBytes, o.Timeout = cmp.Or(o.MaxBatchBytes, 1<<20), cmp.Or(o.Timeout, 10*time.Second)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	u, err := httpforward.ParseURL(o.URL)
	if err != nil {
		return nil, fmt.Errorf("url: %w", err)
	}
	if o.TLS != nil && !u.Server.TLS {
		return nil, errors.New("url: must begin with https:// if TLS is configured")
	}
	o.Raw = o.Raw && !u.Input // it would take each line for the description of a message
	d := &Driver{o: o, url: u, size: newSizeLimit(o.MaxBatchBytes), width: widthLimit{width: firstWidth}}
	d.pages = pageHistory{withoutPage: map[string]bool{}, withPage: map[forward.Source]forward.Range{}}
	resource := sha256.Sum256([]byte(o.URL[len(u.Example.Scheme+"://"+u.Example.Host):])) // the path of a webhook is often its secret
	d.destination = fmt.Sprintf("%s://%s %x", u.Example.Scheme, u.Server.Address, resource[:8])
	conns := newPool(link.Wrap(o.Network, []string{u.Server.Host()}), u.Server.Address, link.ClientTLS(o.TLS, u.Server), o.Timeout)
	if d.client, err = newClient(&o, u, conns); err != nil {
		return nil, err
	}
	d.Core = forward.New(d, o.Logger)
	settings := fmt.Sprint(d.client.headers, o.Lines, o.Gzip)
	if o.Raw { // saved proofs have the text without it
		settings += " raw"
	}
	d.UseSettings(d.destination, settings)
	return d, nil
}

// Serve implements forward.Driver.
func (d *Driver) Serve(ctx context.Context) error {
	defer d.client.pool.close()
	<-ctx.Done()
	return nil
}

// Reset closes all connections.
func (d *Driver) Reset(forward.Remedy) { d.client.pool.disconnect() }

// Features implements forward.Sender.
func (d *Driver) Features() forward.Features {
	features := forward.Features{
		Destination: d.destination, UseLedger: d.UseLedger, Link: d.client.pool.link,
		Probe: d.probe, Verify: d.verify, VerifySluice: d.verifySluice, Replays: !d.url.Input, LargeApart: true, BodyBytes: d.bodyBytes,
		VerifyOnlyConnects: !d.mayKeepCursors() && d.client.pool.tls == nil,
		CursorSuffices:     func() bool { return !d.mayKeepCursors() },
	}
	if d.url.Input { // every response has a date, but no other server gets a request without messages
		features.AskTime = func(ctx context.Context, _ string) error { return d.probe(ctx) }
	}
	return features
}

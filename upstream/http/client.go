package http

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

const maxRedirects = 3

// A client makes requests with the configured credentials and headers, to the configured server only.
type client struct {
	url     *httpforward.URL
	pool    *pool
	headers http.Header
	secrets *strings.Replacer // masks them in text from the server

	allowance *link.Allowance[forward.Source]
	clock     atomic.Pointer[serverClock] // nil until the server has had the chance to tell its time
}

func newClient(o *Options, u *httpforward.URL, conns *pool) (*client, error) {
	c := &client{url: u, pool: conns, headers: http.Header{}, allowance: link.NewAllowance[forward.Source](o.Timeout)}
	secrets := []string{o.Password, o.Token}
	add := func(name, value string) error {
		c.headers.Add(name, value)
		_, credential, _ := strings.Cut(value, " ")
		secrets = append(secrets, value, credential)
		if err := httpforward.CheckHeaderValue(value); err != nil {
			return fmt.Errorf("header %s: %w", name, err)
		}
		return nil
	}
	var errs []error
	for name, values := range o.Headers {
		if err := httpforward.CheckHeaderName(name); err != nil {
			return nil, err
		}
		for _, value := range values {
			errs = append(errs, add(name, value))
		}
	}
	if o.User != "" {
		errs = append(errs, add("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(o.User+":"+o.Password))))
	}
	if o.Token != "" {
		errs = append(errs, add("Authorization", "Bearer "+o.Token))
	}
	if len(c.headers["Authorization"]) > 1 {
		errs = append(errs, errors.New("want only one of a user, a token and an Authorization header"))
	}
	for segment := range strings.SplitSeq(u.Example.EscapedPath(), "/") {
		if len(segment) >= link.SecretLength {
			plain, _ := url.PathUnescape(segment)
			secrets = append(secrets, segment, plain)
		}
	}
	for pair := range strings.SplitSeq(u.Example.RawQuery, "&") {
		value := pair[strings.IndexByte(pair, '=')+1:]
		plain, _ := url.QueryUnescape(value)
		secrets = append(secrets, value, plain)
	}
	c.secrets = newMask(secrets)
	return c, errors.Join(errs...)
}

// newMask leaves out secrets so short that they occur in any text.
func newMask(secrets []string) *strings.Replacer {
	const shortest = 4
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	var pairs []string
	for _, secret := range secrets {
		if len(secret) >= shortest {
			pairs = append(pairs, secret, "****")
		}
	}
	return strings.NewReplacer(pairs...)
}

// A call is a request before the configured headers are added.
type call struct {
	method string
	url    *url.URL
	header http.Header
	body   []byte
	source forward.Source // zero if the call has no messages
	before func(*conn)    // if not nil, runs before the request is written

	api        *httpapi.API // reads the response; nil if the call has no messages
	redirected bool
	// mayLackTenant means that the login has served other series, but never this one. Its 401 must not slow them down.
	mayLackTenant bool
}

// A response is also the error of a call that has failed with it.
type response struct {
	status int
	header http.Header
	text   string // safe to show

	redirected bool
	cutOff     bool // its body is incomplete
	httpapi.Report
}

// but returns the response with a clause that says why it is no success.
func (r *response) but(clause string) *response {
	failure := *r
	failure.text += ", but " + clause
	return &failure
}

func (r *response) Error() string { return r.text }

// StatedReason returns what a Sluice server has stated, for errcode.ReasonOf.
func (r *response) StatedReason() protocol.Reason {
	return protocol.Reason(r.header.Get(errcode.ReasonHeader))
}

func (r *response) ok() bool { return r.status < http.StatusMultipleChoices }

// fromInput reports whether a sidecar's HTTP input with cursors has responded.
func (r *response) fromInput() bool { return r.header.Get(httpforward.HeaderInput) != "" }

// do makes a call, and never repeats it after a failure. It follows only redirects that keep the method, the scheme, the host
// and the port. sent counts the requests that the server may have received.
func (c *client) do(ctx context.Context, call call) (r *response, sent int, err error) {
	for {
		conn, err := c.pool.get(ctx)
		if err != nil {
			return nil, sent, err
		}
		if call.before != nil {
			call.before(conn)
		}
		began := time.Now()
		resp, err := c.exchange(ctx, conn, call)
		if err == nil && resp.StatusCode == http.StatusUnauthorized {
			conn.close() // the next attempt must dial, which the Link slows down
		}
		c.pool.put(conn)
		if sent++; err != nil {
			return nil, sent, c.pool.explain(err)
		}
		c.noteDate(resp.Header, time.Since(began))
		next, err := resp.Location()
		keepsMethod := resp.StatusCode == http.StatusTemporaryRedirect || resp.StatusCode == http.StatusPermanentRedirect
		if err != nil || !keepsMethod || !c.url.Has(next) || sent > maxRedirects {
			return c.finish(call, resp, next), sent, nil
		}
		call.url, call.redirected = next, true
	}
}

// noteDate gives the server's time to the Link, unless the response comes from a cache.
func (c *client) noteDate(h http.Header, took time.Duration) {
	if date, err := time.Parse(http.TimeFormat, h.Get("Date")); err == nil && h.Get("Age") == "" {
		c.pool.link.NoteTime(date, took)
		c.clock.Store(&serverClock{date, time.Now()})
	}
}

// exchange makes one request, and gives a slow server more time for the next.
func (c *client) exchange(ctx context.Context, conn *conn, call call) (*reply, error) {
	if call.header[httpforward.HeaderSource] != nil { // an input with cursors tells what it has stored, and gets no repeat
		return conn.exchange(ctx, c.newRequest(call), call)
	}
	conn.meter.Allow(c.allowance.For(call.source))
	resp, err := conn.exchange(ctx, c.newRequest(call), call)
	if err == nil {
		c.allowance.Answered(call.source, resp.waited)
	} else if allowed := conn.meter.Exceeded(); allowed > 0 {
		c.allowance.Exceeded(call.source, allowed)
	}
	return resp, err
}

// serverResponds tells a server from a proxy that has lost it. The request names no resource (RFC 9110, section 9.3.7).
func (c *client) serverResponds(ctx context.Context, host string) bool {
	conn, err := c.pool.get(ctx)
	if err != nil {
		return false
	}
	defer c.pool.put(conn)
	defer conn.close() // servers allow a new connection a longer idle time
	began := time.Now()
	resp, err := conn.exchange(ctx, &http.Request{Method: http.MethodOptions, URL: &url.URL{Host: host, Opaque: "*"}, Host: c.headers.Get("Host")}, call{})
	if err == nil {
		c.noteDate(resp.Header, time.Since(began))
	}
	return err == nil
}

// asReceived returns a call with the configured headers.
func (c *client) asReceived(call call) *httpapi.Request {
	header := http.Header{"User-Agent": {"sluice"}}
	maps.Copy(header, call.header)
	maps.Copy(header, c.headers)
	if call.header[httpforward.HeaderTicket] != nil { // the format is not the configured one
		header["Content-Type"] = call.header["Content-Type"]
	}
	return &httpapi.Request{URL: call.url, Header: header, Body: call.body}
}

func (c *client) newRequest(call call) *http.Request {
	header := c.asReceived(call).Header
	req := &http.Request{Method: call.method, URL: call.url, Host: header.Get("Host"), Header: header, ContentLength: int64(len(call.body))}
	if len(call.body) > 0 {
		req.Body = io.NopCloser(bytes.NewReader(call.body))
	}
	return req
}

// finish describes a response, and tells the Link whether the credentials work. location may be nil.
func (c *client) finish(call call, resp *reply, location *url.URL) *response {
	r := &response{status: resp.StatusCode, header: resp.Header, redirected: call.redirected, cutOff: resp.broken, Report: resp.report}
	if r.fromInput() { // it stores the requests of every API in the same way
		r.Outcome, r.Invalid = httpapi.Unconfirmed, r.status == http.StatusBadRequest
		if r.ok() {
			r.Outcome = httpapi.Confirmed
		}
	} else if call.api != nil && !r.ok() {
		r.Report = call.api.Explain(c.asReceived(call), &httpapi.Failure{Status: r.status, Header: r.header, Start: resp.start})
		r.Invalid = r.Invalid && !call.redirected
	} else if call.api != nil {
		r.Ordered = call.api.Ordered
	}
	r.text = strings.TrimSpace(fmt.Sprintf("%s responds with %d %s", c.pool.address, r.status, http.StatusText(r.status)))
	switch {
	case r.ok():
		c.pool.link.Accepted(c.pool.address)
	case r.status < http.StatusBadRequest && location != nil: // its path and query may repeat the secrets of ours
		r.text += fmt.Sprintf(" to a path at %s, which is not followed; if that is no login page, set url to the new address",
			c.printable(location.Scheme+"://"+location.Host))
	default:
		r.text = strings.TrimSuffix(r.text+": "+c.quote(httpapi.Text(r.header, resp.start)), ": ")
	}
	if r.status == http.StatusUnauthorized && !call.mayLackTenant {
		c.pool.link.Revoked(c.pool.address, r)
	}
	return r
}

// quote returns a printable text that may repeat a message, marked as such.
func (c *client) quote(text string) string { return redact.Quote(c.printable(text)) }

// printable returns the start of a text from the server, on one line and without secrets.
func (c *client) printable(text string) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(c.secrets.Replace(text), "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	return fmt.Sprintf("%.300s", strings.Join(words, " "))
}

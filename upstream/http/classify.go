package http

import (
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
)

// What to check if all messages fail.
const (
	formatSettings = "url, format, content_encoding and headers"
	accessSettings = "the credentials and url"
	relaySettings  = "the credentials, url, and the path that the producer adds"
	serverSettings = "the server's log and limits"
	indexSettings  = "the index, its blocks and the user's rights"
)

// classify returns the error for a response that confirms no delivery: an outage, a *forward.RejectedError or a
// *forward.SuspectError. 414 and 431 are only suspect, because url or headers can cause them for all messages.
func classify(r *response, settings string) error {
	switch {
	case r.isOutage():
		return withPause(r)
	case r.tooLarge():
		return &forward.RejectedError{Reason: r.text}
	}
	return suspect(r, settings)
}

func suspect(r *response, settings string) *forward.SuspectError {
	if r.asksForPause() || r.status >= http.StatusInternalServerError {
		settings = serverSettings
	}
	return &forward.SuspectError{
		Err: withPause(r), Settings: settings, Code: r.status, Ordered: r.Ordered,
		Definite: r.findsFault(), Exact: r.findsFault() && r.Invalid, PauseStated: retryAfter(r.header, time.Now()) > 0,
	}
}

// findsFault reports whether a response blames the request, so that its sender would not repeat it.
func (r *response) findsFault() bool { return (r.status/100 == 4 || r.Invalid) && !r.asksForPause() }

// withLetter says in a refusal how its message is to be kept, and returns it.
func withLetter(err error, letter forward.Letter) error {
	if e, ok := errors.AsType[*forward.SuspectError](err); ok {
		e.Letter = letter
	} else if rejection := forward.Rejection(err); rejection != nil {
		rejection.Letter, rejection.Retry = letter, false
	}
	return err
}

// isOutage reports whether a response is about the way to the server, the login, or the state of a sidecar's input.
func (r *response) isOutage() bool {
	switch r.status {
	case http.StatusUnauthorized, http.StatusProxyAuthRequired, http.StatusNetworkAuthenticationRequired, http.StatusRequestTimeout,
		http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return r.status/100 == 3 || r.fromInput() && (r.status == http.StatusConflict || r.asksForPause())
}

func (r *response) asksForPause() bool {
	return r.status == http.StatusTooManyRequests || r.header["Retry-After"] != nil
}

func (r *response) tooLarge() bool {
	return r.status == http.StatusRequestEntityTooLarge && !r.asksForPause()
}

// storedNothing reports whether an error response rules out that any part of the request is stored.
func (r *request) storedNothing(resp *response) bool {
	input := r.d.url.Input || resp.fromInput()
	switch resp.status {
	case http.StatusFound, http.StatusSeeOther: // a server may redirect to the result of a request
		return false
	case http.StatusUnauthorized, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusProxyAuthRequired, http.StatusGone,
		http.StatusRequestEntityTooLarge, http.StatusRequestURITooLong, http.StatusUnsupportedMediaType, http.StatusRequestHeaderFieldsTooLarge:
		return true // the content was not processed (RFC 9110, section 15.5)
	case http.StatusServiceUnavailable: // a quota; a sidecar's input also responds so if it may have stored the messages
		return resp.asksForPause() && !input && r.hasOneRecord()
	}
	return resp.status/100 == 3 || resp.status/100 == 4 && (input || r.hasOneRecord())
}

func (r *request) hasOneRecord() bool {
	return len(r.members) == 1 && r.target == "" && !r.d.client.asReceived(r.call).MayHaveSeveralRecords()
}

func (r *response) aboutURL() bool {
	return r.status == http.StatusForbidden || r.status == http.StatusNotFound || r.status == http.StatusGone
}

// wantsOnlyData reports whether a response to gap records finds fault with their content, or comes from a sidecar's relay.
func (r *response) wantsOnlyData() bool {
	if r.aboutURL() {
		return r.fromInput() && r.status == http.StatusForbidden
	}
	return r.status < http.StatusInternalServerError && !r.isOutage() && !r.asksForPause() && !r.tooLarge()
}

// withPause returns err as a *forward.BusyError if it is a response that asks for a pause.
func withPause(err error) error {
	r, ok := errors.AsType[*response](err)
	if !ok || forward.RetryAfter(err) > 0 {
		return err
	}
	pause := retryAfter(r.header, time.Now())
	if pause == 0 && r.status == http.StatusTooManyRequests {
		pause = forward.BusyPause
	}
	if pause == 0 {
		return err
	}
	return &forward.BusyError{After: pause, Err: err, Fault: r.status >= http.StatusInternalServerError}
}

// retryAfter returns the pause that a response asks for, or 0. A date counts from the response's own, because
// this host's clock may be wrong. Without one, a date that is far away by this clock counts as none.
func retryAfter(h http.Header, now time.Time) time.Duration {
	const longest = time.Hour
	text := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, longest)
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	if sent, err := http.ParseTime(h.Get("Date")); err == nil {
		now = sent
	} else if at.Sub(now) > longest {
		return 0
	}
	return min(max(at.Sub(now), 0), longest)
}

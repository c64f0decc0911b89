package http

import (
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/delivery/forward"
)

// A verdict is what a response says about the messages of a request.
type verdict int

const (
	stored verdict = iota
	unknown
	refused  // not stored, for a cause other than the messages
	tooLarge // not stored, because of their size
	suspect  // not stored, because of a message or of the configuration
)

// verdictOf follows RFC 9110, section 15. A status that is about the media type is suspect only if the message has
// chosen that.
func verdictOf(r *response, ownType bool) verdict {
	switch s := r.status; {
	case r.ok():
		return stored
	case s == http.StatusInternalServerError && strings.HasSuffix(r.text, ": too old sample"):
		return suspect // Prometheus 2.42 responds so in place of 400, at every attempt
	case s == http.StatusFound, s == http.StatusSeeOther, s >= http.StatusInternalServerError:
		return unknown // a server may redirect to the result of a request
	case r.header["Retry-After"] != nil, r.needsTLS:
		return refused
	case s == http.StatusRequestEntityTooLarge:
		return tooLarge
	case s == http.StatusBadRequest, s == http.StatusUnprocessableEntity, s == http.StatusRequestURITooLong, s == http.StatusRequestHeaderFieldsTooLarge,
		!r.fromInput() && (r.aboutURL() || s == http.StatusConflict),
		ownType && (s == http.StatusUnsupportedMediaType || s == http.StatusNotAcceptable):
		return suspect
	}
	return refused
}

func (r *response) aboutURL() bool {
	return r.status == http.StatusForbidden || r.status == http.StatusNotFound || r.status == http.StatusGone
}

// withPause returns err as a *forward.BusyError if it is a response that asks for a pause.
func withPause(err error) error {
	r, ok := errors.AsType[*response](err)
	if !ok {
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

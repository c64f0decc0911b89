package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/deadletters"
)

// A statusError is an error with its HTTP status.
type statusError struct {
	code    int
	text    string
	offline bool // see Error
}

func (e *statusError) Error() string { return e.text }

func errorf(code int, format string, args ...any) error {
	return &statusError{code: code, text: fmt.Sprintf(format, args...)}
}

func wrongMethod(w http.ResponseWriter, allowed string) error {
	w.Header().Set("Allow", allowed)
	return errorf(http.StatusMethodNotAllowed, "the method must be %s", allowed)
}

// describe returns the HTTP status and the text of an error.
func describe(err error) (code int, text string) {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.code, e.text
	}
	switch coded := protocol.AsError(err); {
	case coded.Code == protocol.NoPermission:
		return http.StatusForbidden, coded.Remark
	case coded.Code == protocol.SystemBusy:
		return http.StatusTooManyRequests, coded.Remark
	case errors.Is(err, deadletters.ErrNotFound):
		return http.StatusNotFound, coded.Remark
	case errors.Is(err, context.Canceled):
		return http.StatusServiceUnavailable, "the request was interrupted because the node stops or changes its role"
	default:
		return http.StatusInternalServerError, coded.Remark
	}
}

// writeError responds with JSON to an API call, and otherwise with a page of plain text.
func writeError(w http.ResponseWriter, r *http.Request, err error) {
	code, text := describe(err)
	if code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="sluice", charset="UTF-8"`)
	}
	if strings.HasPrefix(r.URL.Path, apiPrefix) {
		own, ok := errors.AsType[*statusError](err)
		writeJSON(w, code, Error{Error: text, Offline: ok && own.offline})
		return
	}
	http.Error(w, text, code)
}

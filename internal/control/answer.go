// Package control is how commands talk to a running process: HTTP with JSON on a unix socket.
// The mode of the socket is all the access control there is, so whoever serves these routes elsewhere
// must check its callers.
package control

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// maxRequest bounds the body of a request, in bytes.
const maxRequest = 4 << 20

// An Error is a refusal with its HTTP status. Commands end with exit code 2 for 400, which says
// that the caller made a mistake and nothing was done, and with 1 for any other.
type Error struct {
	Status int    `json:"-"`
	Text   string `json:"error"`
}

// Error is the text alone.
func (e *Error) Error() string { return e.Text }

// Errorf makes an *Error.
func Errorf(status int, format string, args ...any) error {
	return &Error{status, fmt.Sprintf(format, args...)}
}

// Handle makes a handler of a function that returns its answer or its error.
func Handle(f func(r *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v, err := f(r)
		if err != nil {
			Fail(w, err)
			return
		}
		Answer(w, v)
	}
}

// Answer writes v as JSON with status 200.
func Answer(w http.ResponseWriter, v any) { write(w, http.StatusOK, v) }

// Fail writes {"error": text} with the status of the *Error in err, or with 500.
func Fail(w http.ResponseWriter, err error) {
	status := http.StatusInternalServerError
	if e, ok := errors.AsType[*Error](err); ok {
		status = e.Status
	}
	write(w, status, Error{Text: err.Error()})
}

func write(w http.ResponseWriter, status int, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		Fail(w, fmt.Errorf("encode the answer: %w", err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(append(body, '\n')) // who has gone needs no answer
}

// Read decodes the body of a request into v, which an empty body leaves as it is. The error has
// status 400. Unknown fields are refused: a newer command must not have its filter passed over
// by an older process.
func Read(r *http.Request, v any) error {
	d := json.NewDecoder(io.LimitReader(r.Body, maxRequest))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil && !errors.Is(err, io.EOF) {
		return Errorf(http.StatusBadRequest, "read the request: %v", err)
	}
	return nil
}

package health

import "errors"

// A limitError is the rejection of something that exceeds a limit of an input.
type limitError struct {
	error
	limit string
}

func (e *limitError) Unwrap() error { return e.error }

// OverLimit marks an error as caused by a limit, so that an input shows it in the status. limit is a constant: the
// key that sets the limit, or else what it bounds; "" marks nothing. The error keeps its text.
func OverLimit(limit string, err error) error { return &limitError{err, limit} }

// LimitOf returns the limit with which OverLimit has marked an error, or "".
func LimitOf(err error) string {
	if e, ok := errors.AsType[*limitError](err); ok {
		return e.limit
	}
	return ""
}

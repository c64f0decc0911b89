package protocol

import (
	"errors"
	"fmt"
	"regexp"
)

// A Reason names the cause of an Error where the code has several. Unlike a remark, it is for programs and never
// changes. See docs/contributing/extensions.md, "Reasons".
type Reason string

// FieldReason is the ext field of a response that has its Reason.
const FieldReason = "sluiceReason"

// An Error is an outcome that travels as the code, remark and reason of a response.
type Error struct {
	Code   ResponseCode
	Remark string // for people; sent as it is
	Reason Reason // empty for most errors, and for all of Apache's servers
}

// faqLink matches the line with which Apache's servers, and Sluice's name server like them, end some remarks.
var faqLink = regexp.MustCompile(`\s*See https?://rocketmq\.apache\.org/\S* for further details\.`)

// Error returns the code's name and the remark, without a link to Apache's FAQ.
func (e *Error) Error() string {
	if e.Remark == "" {
		return e.Code.String()
	}
	return e.Code.String() + ": " + faqLink.ReplaceAllString(e.Remark, "")
}

// Errorf returns an Error whose remark is formatted like fmt.Sprintf does.
func Errorf(code ResponseCode, format string, args ...any) *Error {
	return &Error{Code: code, Remark: fmt.Sprintf(format, args...)}
}

// Busy refuses a request of which nothing was done. Its remark begins as Apache's do, and
// goes on with what format says: which limit is reached, and when to try again.
func Busy(format string, args ...any) *Error {
	return Errorf(SystemBusy, "[REJECTREQUEST]system busy, start flow control for a while: "+format, args...)
}

// AsError returns the Error that err is or wraps. Any other error becomes
// SystemError with the error's text as its remark; nil stays nil.
func AsError(err error) *Error {
	if err == nil {
		return nil
	}
	var e *Error
	if errors.As(err, &e) {
		return e
	}
	return &Error{Code: SystemError, Remark: err.Error()}
}

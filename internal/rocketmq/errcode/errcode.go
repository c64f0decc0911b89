// Package errcode has the reasons of errors, and tests errors for them and for the response codes of the remoting protocol.
package errcode

import (
	"errors"
	"slices"

	"github.com/sluicemq/sluice/protocol"
)

// Is reports whether err wraps a *protocol.Error with one of the codes. Unlike protocol.AsError, it does not take
// other errors for SystemError.
func Is(err error, codes ...protocol.ResponseCode) bool {
	e, ok := errors.AsType[*protocol.Error](err)
	return ok && slices.Contains(codes, e.Code)
}

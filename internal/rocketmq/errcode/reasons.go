package errcode

import (
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/protocol"
)

// The reasons. Their values are on the wire, and never change.
const (
	// Denied says that the credentials are accepted, and a permission is missing.
	Denied protocol.Reason = "denied"
	// LoginRejected says that the credentials are missing, wrong or disabled.
	LoginRejected protocol.Reason = "login-rejected"
	// UserRequired rejects one request that names no possible user, such as an operator's unsigned one.
	UserRequired protocol.Reason = "user-required"
	// OtherHost says that a listener does not serve this client on another host, whatever its credentials.
	OtherHost protocol.Reason = "other-host"
	// OutcomeUnknown says that the messages of a failed send may be stored nevertheless.
	OutcomeUnknown protocol.Reason = "outcome-unknown"
	// KeyConflict says that another request has used the idempotency key or the sequence number.
	KeyConflict protocol.Reason = "key-conflict"
	// ReadOnlyReplica rejects a change of a table that the server copies from its master.
	ReadOnlyReplica protocol.Reason = "read-only-replica"
	// HostListed refuses the join of a host that the core has listed, so that an operator can admit it.
	HostListed protocol.Reason = "host-listed"
	// ShortOfSpace asks a sidecar to keep one topic's messages until the broker's route for it has caught up.
	ShortOfSpace protocol.Reason = "short-of-space"
)

// ReasonHeader is protocol.FieldReason in an HTTP response.
const ReasonHeader = "Sluice-Reason"

// A reasoner is an error that has a reason, but is no response of the remoting protocol.
type reasoner interface {
	error
	StatedReason() protocol.Reason
}

// ReasonOf returns the reason of an error, or "" if it has none or is nil. It reads the text only if no reason is stated.
func ReasonOf(err error) protocol.Reason {
	if err == nil {
		return ""
	}
	other, ok := errors.AsType[reasoner](err)
	if ok && other.StatedReason() != "" {
		return other.StatedReason()
	}
	e := protocol.AsError(err)
	if e.Reason != "" {
		return e.Reason
	}
	return reasonInRemark(e.Remark)
}

// Errorf is protocol.Errorf with a reason.
func Errorf(code protocol.ResponseCode, reason protocol.Reason, format string, args ...any) *protocol.Error {
	return &protocol.Error{Code: code, Reason: reason, Remark: fmt.Sprintf(format, args...)}
}

// Deny returns the error for a subject, such as "User:shop", that lacks a permission. format names the resource.
func Deny(subject, format string, args ...any) *protocol.Error {
	return Errorf(protocol.NoPermission, Denied, "%s %s %s", subject, remarkDenied, fmt.Sprintf(format, args...))
}

// Unknown returns the error for a send that has failed with a cause, and whose messages may be stored nevertheless.
func Unknown(code protocol.ResponseCode, cause string) *protocol.Error {
	return Errorf(code, OutcomeUnknown, "%s; %s", cause, protocol.RemarkUnknown)
}

// Response returns the response that reports an error, with the fields of h, which may be nil. See protocol.AsError.
func Response(err error, h protocol.Header) *protocol.Command {
	e := protocol.AsError(err)
	resp := protocol.NewResponse(e.Code, e.Remark, h, nil)
	if e.Reason != "" {
		resp.AddField(protocol.FieldReason, string(e.Reason))
	}
	return resp
}

// BeginResponse is Response for a handler that appends its frames to a buffer.
func BeginResponse(dst []byte, coding protocol.Coding, opaque int32, e *protocol.Error) protocol.FrameWriter {
	f := protocol.BeginFrame(dst, coding, int32(e.Code), protocol.FlagResponse, opaque, e.Remark)
	if e.Reason != "" {
		f.String(protocol.FieldReason, string(e.Reason))
	}
	return f
}

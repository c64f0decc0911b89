package grpcapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// statusOK is shared, and must not be changed.
var statusOK = &rmqv2.Status{Code: rmqv2.Code_OK, Message: "OK"}

// A failure is an error with the code that its client gets.
type failure struct {
	code   rmqv2.Code
	reason string
}

func (f *failure) Error() string { return f.reason }

func failf(code rmqv2.Code, format string, args ...any) error {
	return &failure{code, fmt.Sprintf(format, args...)}
}

// codes translate remoting's responses. Any other is an internal error.
var codes = map[protocol.ResponseCode]rmqv2.Code{
	protocol.SystemBusy:                rmqv2.Code_TOO_MANY_REQUESTS,
	protocol.FlowControl:               rmqv2.Code_TOO_MANY_REQUESTS,
	protocol.PollingFull:               rmqv2.Code_TOO_MANY_REQUESTS,
	protocol.RequestCodeNotSupported:   rmqv2.Code_NOT_IMPLEMENTED,
	protocol.FlushDiskTimeout:          rmqv2.Code_MASTER_PERSISTENCE_TIMEOUT,
	protocol.FlushSlaveTimeout:         rmqv2.Code_SLAVE_PERSISTENCE_TIMEOUT,
	protocol.SlaveNotAvailable:         rmqv2.Code_HA_NOT_AVAILABLE,
	protocol.MessageIllegal:            rmqv2.Code_BAD_REQUEST,
	protocol.InvalidParameter:          rmqv2.Code_BAD_REQUEST,
	protocol.IllegalOperation:          rmqv2.Code_BAD_REQUEST,
	protocol.NoPermission:              rmqv2.Code_FORBIDDEN,
	protocol.TopicNotExist:             rmqv2.Code_TOPIC_NOT_FOUND,
	protocol.SubscriptionGroupNotExist: rmqv2.Code_CONSUMER_GROUP_NOT_FOUND,
	protocol.SubscriptionParseFailed:   rmqv2.Code_ILLEGAL_FILTER_EXPRESSION,
	protocol.QueryNotFound:             rmqv2.Code_MESSAGE_NOT_FOUND,
	protocol.NoMessage:                 rmqv2.Code_INVALID_RECEIPT_HANDLE,
}

// statusOf returns the status of an outcome, which may be nil.
func statusOf(err error) *rmqv2.Status {
	if err == nil {
		return statusOK
	}
	code, reason := rmqv2.Code_INTERNAL_SERVER_ERROR, err.Error()
	if f, ok := errors.AsType[*failure](err); ok {
		code = f.code
	} else if e, ok := errors.AsType[*protocol.Error](err); ok {
		if known, ok := codes[e.Code]; ok {
			code = known
		}
		if e.Remark != "" {
			reason = e.Remark
		}
		if code == rmqv2.Code_FORBIDDEN && deniesUser(e) {
			code = rmqv2.Code_UNAUTHORIZED
		}
	} else if errors.Is(err, remoting.ErrTooManyCalls) {
		code = rmqv2.Code_TOO_MANY_REQUESTS
	} else if errors.Is(err, remoting.ErrTimeout) || errors.Is(err, context.DeadlineExceeded) {
		code = rmqv2.Code_PROXY_TIMEOUT
	} else if errors.Is(err, io.EOF) && !errors.As(err, new(*remoting.CallError)) {
		code, reason = rmqv2.Code_BAD_REQUEST, "the call has no request message"
	}
	return &rmqv2.Status{Code: code, Message: text(reason)}
}

// deniesUser reports whether a denial is about credentials or access rules, and not about the permission bits of a
// topic, group or broker. Remoting has one code for both.
func deniesUser(err error) bool {
	reason := errcode.ReasonOf(err)
	return reason == errcode.Denied || reason == errcode.LoginRejected || reason == errcode.UserRequired || reason == errcode.OtherHost
}

// text returns valid UTF-8. One invalid string would make a client reject the whole response.
func text[T string | []byte](s T) string { return strings.ToValidUTF8(string(s), "\uFFFD") }

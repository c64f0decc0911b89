package mqtt

import (
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// A reasonCode is a reason code of MQTT 5.
type reasonCode byte

const (
	codeSuccess            reasonCode = 0x00
	codeNoSubscription     reasonCode = 0x11
	codeFailure            reasonCode = 0x80 // this and all higher codes are errors
	codeMalformed          reasonCode = 0x81
	codeProtocolError      reasonCode = 0x82
	codeUnacceptable       reasonCode = 0x83
	codeUnsupportedVersion reasonCode = 0x84
	codeBadClientID        reasonCode = 0x85
	codeBadCredentials     reasonCode = 0x86
	codeNotAuthorized      reasonCode = 0x87
	codeUnavailable        reasonCode = 0x88
	codeBusy               reasonCode = 0x89
	codeShuttingDown       reasonCode = 0x8B
	codeBadAuthMethod      reasonCode = 0x8C
	codeKeepAliveTimeout   reasonCode = 0x8D
	codeTakenOver          reasonCode = 0x8E
	codeBadFilter          reasonCode = 0x8F
	codeBadTopicName       reasonCode = 0x90
	codeReceiveMaximum     reasonCode = 0x93
	codeBadAlias           reasonCode = 0x94
	codeTooLarge           reasonCode = 0x95
	codeQuotaExceeded      reasonCode = 0x97
)

// A reason is an error that a client can be told.
type reason struct {
	code reasonCode
	text string
}

func (r reason) Error() string { return r.text }

func reasonf(code reasonCode, format string, args ...any) error {
	return reason{code, fmt.Sprintf(format, args...)}
}

var (
	errShuttingDown   = reason{codeShuttingDown, "the server is shutting down"}
	errTakenOver      = reason{codeTakenOver, "another connection uses the same client id"}
	errKeepAlive      = reason{codeKeepAliveTimeout, "no packet within 1.5 times the keep-alive"}
	errReceiveMaximum = health.OverLimit("unacknowledged messages", reason{codeReceiveMaximum, "too many unacknowledged messages"})
	errNoRoute        = reason{codeBadTopicName, "no mapping of the MQTT input matches the topic"}
	errBadTopicName   = reason{codeBadTopicName, "the topic is empty, or has a wildcard, control character or noncharacter"}
	errRetainedFull   = health.OverLimit("max_retained", reason{codeQuotaExceeded, "retained messages are at max_retained"})
	errLongTopic      = health.OverLimit("topics and filters", reasonf(codeBadTopicName, "the topic has more than %d bytes or %d levels", mostName, mostLevels))

	// errDisconnected ends a connection whose client has sent DISCONNECT.
	errDisconnected = errors.New("the client disconnected")
)

// temporary reports whether err says that a message was not stored, and that this server may accept it later.
func temporary(err error) bool {
	if err == nil {
		return false
	}
	r, rejected := reasonFor(err)
	return rejected && r.code == codeBusy
}

// record passes an outcome to Ingest.Record.
func (d *Door) record(a ingest.Attempt, err error) {
	if r, ok := errors.AsType[reason](err); ok && r.code != codeBusy && r.code != codeUnavailable && r.code != codeShuttingDown {
		err = health.OverLimit(health.LimitOf(err), protocol.Errorf(protocol.InvalidParameter, "%v", err))
	}
	d.o.Ingest.Record(err, func() ingest.Attempt { return a })
}

// reasonFor translates an error for the client. rejected is false if the message may have been stored.
func reasonFor(err error) (r reason, rejected bool) {
	if r, ok := errors.AsType[reason](err); ok {
		return r, true
	}
	if ingest.IsUnavailable(err) {
		return reason{codeUnavailable, err.Error()}, true
	}
	if ingest.Appended(err) {
		return reason{codeBusy, err.Error()}, false
	}
	e := protocol.AsError(err)
	switch e.Code {
	case protocol.NoPermission:
		r.code = codeNotAuthorized
	case protocol.TopicNotExist, protocol.InvalidParameter:
		r.code = codeBadTopicName
	case protocol.MessageIllegal:
		r.code = codeUnacceptable
	case protocol.ServiceNotAvailable, protocol.SystemBusy:
		r.code = codeBusy
	default:
		return reason{codeBusy, err.Error()}, false
	}
	r.text = e.Remark
	return r, true
}

package mqtt

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A reasonCode is one of MQTT 5 (section 2.4).
type reasonCode byte

const (
	codeSuccess            reasonCode = 0x00
	codeNoSubscribers      reasonCode = 0x10
	codeFailure            reasonCode = 0x80 // this and all higher codes are errors
	codeMalformed          reasonCode = 0x81
	codeProtocolError      reasonCode = 0x82
	codeUnsupportedVersion reasonCode = 0x84
	codeBadClientID        reasonCode = 0x85
	codeBadCredentials     reasonCode = 0x86
	codeNotAuthorized      reasonCode = 0x87
	codeUnavailable        reasonCode = 0x88
	codeBanned             reasonCode = 0x8A
	codeBadAuthMethod      reasonCode = 0x8C
	codeBadTopic           reasonCode = 0x90
	codeTooLarge           reasonCode = 0x95
	codeRateTooHigh        reasonCode = 0x96
	codeQuotaExceeded      reasonCode = 0x97
	codeBadPayload         reasonCode = 0x99
	codeQoSNotSupported    reasonCode = 0x9B
)

var reasonNames = map[reasonCode]string{
	codeSuccess: "normal disconnection", codeFailure: "unspecified error", codeMalformed: "malformed packet", codeProtocolError: "protocol error",
	0x83: "implementation specific error", codeUnsupportedVersion: "unsupported protocol version",
	codeBadClientID: "client id not valid; set client_id", codeBadCredentials: "bad user name or password", codeNotAuthorized: "not authorized",
	codeUnavailable: "server unavailable", 0x89: "server busy", codeBanned: "banned", 0x8B: "server shutting down",
	codeBadAuthMethod: "bad authentication method", 0x8D: "keep alive timeout",
	0x8E: "session taken over; another client, such as a clone of this edge, has the same client id", codeBadTopic: "topic name invalid",
	0x91: "packet identifier in use", 0x92: "packet identifier not found", 0x93: "receive maximum exceeded", codeTooLarge: "packet too large",
	codeRateTooHigh: "message rate too high", codeQuotaExceeded: "quota exceeded", 0x98: "administrative action", codeBadPayload: "payload format invalid",
	0x9A: "retain not supported", codeQoSNotSupported: "QoS not supported", 0x9C: "use another server", 0x9D: "server moved",
	0x9F: "connection rate exceeded", 0xA0: "maximum connect time",
}

// sessionCodes end a connection for a cause that no message has: a shutdown, a keep-alive, a takeover, a move or its age.
var sessionCodes = []reasonCode{0x8B, 0x8D, 0x8E, 0x9C, 0x9D, 0x9F, 0xA0}

// from311 translates the return code of a CONNACK. Success only gets here in response to MQTT 5.
func from311(code reasonCode) reasonCode {
	codes := [...]reasonCode{codeUnsupportedVersion, codeUnsupportedVersion, codeBadClientID, codeUnavailable, codeBadCredentials, codeNotAuthorized}
	if int(code) < len(codes) {
		return codes[code]
	}
	return max(code, codeFailure)
}

// A reason is a server's reason code and Reason String.
type reason struct {
	code reasonCode
	text string
}

func (r reason) String() string {
	s := fmt.Sprintf("%s (0x%02X)", cmp.Or(reasonNames[r.code], "unknown reason"), byte(r.code))
	if r.text != "" {
		s += ": " + redact.Quote(r.text)
	}
	return s
}

// refusal returns the error of a message that the server has refused. A further connection may merely lack the rights of the first.
func (r reason) refusal(c *connection, topic string) error {
	text := fmt.Sprintf("the server refuses a message to %q: %s", serverText(topic), r)
	switch {
	case r.code == codeBadTopic, r.code == codeTooLarge, r.code == codeBadPayload:
		return &forward.RejectedError{Reason: text}
	case c.index > 0, slices.Contains(sessionCodes, r.code):
		return r.withPause(refusedError(text))
	}
	return &forward.SuspectError{
		Err: r.withPause(errors.New(text)), Settings: "topic, and the server's rules and quota", Code: int(r.code),
		Definite: r.code == codeNotAuthorized || r.code == codeMalformed || r.code == codeProtocolError,
	}
}

// withPause returns err as a *forward.BusyError if the reason is a quota.
func (r reason) withPause(err error) error {
	if r.code == codeRateTooHigh || r.code == codeQuotaExceeded {
		return &forward.BusyError{After: forward.BusyPause, Err: err}
	}
	return err
}

// A refusedError is the refusal of a message that says nothing about it.
type refusedError string

func (e refusedError) Error() string { return string(e) }

// A connectError is the rejection of a connection.
type connectError struct {
	reason
	wants311 bool
}

func (e *connectError) Error() string { return "the server rejects the connection: " + e.String() }

// lasting reports whether the rejection will recur until someone changes credentials or settings.
func (e *connectError) lasting() bool {
	switch e.code {
	case codeUnsupportedVersion, codeBadClientID, codeBadCredentials, codeNotAuthorized, codeBanned, codeBadAuthMethod, codeQoSNotSupported:
		return true
	default:
		return false
	}
}

// A disconnectError is a DISCONNECT from the server.
type disconnectError struct{ reason }

func (e *disconnectError) Error() string { return "the server ends the connection: " + e.String() }

// serverText makes a peer's text safe for errors.
func serverText(text string) string { return fmt.Sprintf("%.200s", mqttprops.ToPlain(text)) }

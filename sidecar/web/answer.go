package web

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// A Receipt is the answer for one message.
type Receipt struct {
	ID      string         `json:"id"`                // the message's unique key, the same upstream
	Queue   int32          `json:"queue"`             // local queue
	Offset  int64          `json:"offset"`            // in that queue
	Level   protocol.Level `json:"level,omitzero"`    // that the message has reached
	Broker  string         `json:"broker,omitempty"`  // at a core, the broker group of the queue
	Warning string         `json:"warning,omitempty"` // at a core, why no edge will take a command
}

// appendLine appends what a json.Encoder would write. It spares the response to a single message the reflection.
func (r Receipt) appendLine(b []byte) []byte {
	b = appendJSONString(append(b, `{"id":`...), r.ID)
	b = strconv.AppendInt(append(b, `,"queue":`...), int64(r.Queue), 10)
	b = strconv.AppendInt(append(b, `,"offset":`...), r.Offset, 10)
	if r.Level != 0 {
		b = appendJSONString(append(b, `,"level":`...), r.Level.String())
	}
	if r.Broker != "" {
		b = appendJSONString(append(b, `,"broker":`...), r.Broker)
	}
	if r.Warning != "" {
		b = appendJSONString(append(b, `,"warning":`...), r.Warning)
	}
	return append(b, "}\n"...)
}

func appendJSONString(b []byte, s string) []byte {
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			quoted, _ := json.Marshal(s) // cannot fail for a string
			return append(b, quoted...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}

// totals summarize the stored messages of a request.
type totals struct {
	Level   protocol.Level `json:"level,omitzero"` // the lowest that a message has reached
	Count   int            `json:"count"`
	Warning string         `json:"warning,omitempty"` // the first
	pending bool           // a message is short of its stream's level
	repeats int            // messages that an earlier request has stored
}

func (o *totals) add(stored []ingest.Stored) {
	for _, s := range stored {
		if o.Count == 0 || s.Level < o.Level {
			o.Level = s.Level
		}
		if o.Count++; s.Repeated {
			o.repeats++
		}
		o.pending, o.Warning = o.pending || s.Level < s.Wanted, cmp.Or(o.Warning, s.Warning)
	}
}

// respond sends the response of a successful request.
func (o *totals) respond(w http.ResponseWriter, body any) { answer(w, o.status(w), body) }

// status sets the headers of a successful request's response, and returns its status.
func (o *totals) status(w http.ResponseWriter) int {
	if o.Count > 0 && o.repeats == o.Count {
		w.Header().Set(replayedHeader, "true")
	}
	if o.pending {
		return http.StatusAccepted
	}
	return http.StatusOK
}

// acknowledge responds with a receipt for each message.
func acknowledge(w http.ResponseWriter, stored []ingest.Stored, batch bool) {
	var o totals
	o.add(stored)
	receipts := make([]Receipt, len(stored))
	for i, s := range stored {
		receipts[i] = Receipt{ID: s.UniqueKey, Queue: s.QueueID, Offset: s.QueueOffset, Broker: s.Broker, Warning: s.Warning}
	}
	if batch {
		o.respond(w, struct {
			Level    protocol.Level `json:"level"`
			Messages []Receipt      `json:"messages"`
			Warning  string         `json:"warning,omitempty"`
		}{o.Level, receipts, o.Warning})
		return
	}
	receipts[0].Level = o.Level
	beginJSON(w, o.status(w))
	_, _ = w.Write(receipts[0].appendLine(make([]byte, 0, 128))) // fails when the client is gone
}

func invalid(format string, args ...any) error {
	return protocol.Errorf(protocol.InvalidParameter, format, args...)
}

// A statusError has an HTTP status that does not follow from its code.
type statusError struct {
	status int
	coded  *protocol.Error
}

func (e *statusError) Error() string { return e.coded.Remark }
func (e *statusError) Unwrap() error { return e.coded }

func withStatus(status int, text string) error {
	return &statusError{status, &protocol.Error{Code: protocol.MessageIllegal, Remark: text}}
}

var errNoLength = withStatus(http.StatusLengthRequired, "the request has no Content-Length; send one, also for an empty body, or use chunks with HTTP/1.1")

func tooLarge(text string) error {
	return health.OverLimit("the size of a request or message", withStatus(http.StatusRequestEntityTooLarge, text))
}

// unsupported returns the error for a content encoding, media type or charset that cannot be read.
func unsupported(text string) error { return withStatus(http.StatusUnsupportedMediaType, text) }

func malformed(format string, args ...any) error {
	return protocol.Errorf(protocol.MessageIllegal, format, args...)
}

// refuse answers with an error. Retry-After is there exactly when it is right to send again.
func refuse(w http.ResponseWriter, r *http.Request, err error) {
	e := protocol.AsError(err)
	status, wait := statusOfError(err)
	if status == http.StatusUnsupportedMediaType && w.Header().Get("Accept-Encoding") == "" {
		w.Header().Set("Accept-Encoding", "gzip, zstd")
	}
	if e.Reason != "" {
		w.Header().Set(errcode.ReasonHeader, string(e.Reason))
	}
	if partial, ok := errors.AsType[*partlyStored](err); ok {
		e = &protocol.Error{Code: e.Code, Remark: partial.Error()}
	}
	if ingest.Unauthenticated(err) && (clientOf(r).User == "" || fromSidecar(r)) { // a sidecar slows down after 401
		status = http.StatusUnauthorized
		w.Header().Set("WWW-Authenticate", `Basic realm="sluice"`)
	}
	setRetryAfter(w, wait)
	answer(w, status, problem(e))
}

func setRetryAfter(w http.ResponseWriter, wait time.Duration) {
	if wait > 0 {
		w.Header().Set("Retry-After", strconv.FormatInt(int64((wait+time.Second-1)/time.Second), 10))
	}
}

// statusOfError is statusOf for an error, which may say more than its code.
func statusOfError(err error) (int, time.Duration) {
	status, wait := statusOf(protocol.AsError(err).Code)
	if own, ok := errors.AsType[*statusError](err); ok {
		status = own.status
	}
	if errors.Is(err, landing.ErrConflict) {
		status = http.StatusUnprocessableEntity
	}
	if ingest.IsUnavailable(err) {
		status, wait = http.StatusServiceUnavailable, time.Second
	}
	return status, max(wait, ingest.RetryAfter(err))
}

func problem(e *protocol.Error) any { return map[string]any{"error": e.Remark, "code": int32(e.Code)} }

// statusOf maps an engine's code to a status, and to the least pause before another attempt. Every transient
// failure is 429 or 503: OTLP clients must not retry 500 or 507, and Logstash drops a request after 507.
func statusOf(code protocol.ResponseCode) (int, time.Duration) {
	switch code {
	case protocol.MessageIllegal, protocol.InvalidParameter:
		return http.StatusBadRequest, 0
	case protocol.NoPermission:
		return http.StatusForbidden, 0
	case protocol.TopicNotExist, protocol.SubscriptionGroupNotExist:
		return http.StatusNotFound, 0
	case protocol.PullOffsetMoved, protocol.LandingStale, protocol.NoMessage:
		return http.StatusConflict, 0
	case protocol.ServiceNotAvailable:
		return http.StatusServiceUnavailable, 5 * time.Second
	case protocol.SystemBusy, protocol.FlowControl:
		return http.StatusTooManyRequests, time.Second
	}
	return http.StatusServiceUnavailable, time.Second // the messages may be stored
}

func answer(w http.ResponseWriter, status int, v any) {
	beginJSON(w, status)
	_ = json.NewEncoder(w).Encode(v) // fails when the client is gone
}

// beginJSON sends the header of a response with a JSON body.
func beginJSON(w http.ResponseWriter, status int) {
	bePatient(w)
	w.Header()["Content-Type"] = []string{"application/json"}
	w.WriteHeader(status)
}

// bePatient gives the client its time from now on, however long it was kept waiting.
func bePatient(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(patience)) // else the write fails, too
}

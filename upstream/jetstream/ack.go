package jetstream

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"
)

// A pubAck is JetStream's answer to a message, as JSON:
//
//	{"stream":"EDGE","seq":7}
//	{"stream":"EDGE","domain":"hub","seq":7,"duplicate":true}
//	{"stream":"EDGE","seq":9,"batch":"x","count":3}
//	{"error":{"code":503,"err_code":10077,"description":"…"},"stream":"EDGE","seq":0}
type pubAck struct {
	Stream    string           `json:"stream"`
	Domain    string           `json:"domain"`
	Sequence  uint64           `json:"seq"`
	Duplicate bool             `json:"duplicate"`
	Count     int              `json:"count"`
	Error     *natsjs.APIError `json:"error"`
}

// An ack is the meaning of an answer.
type ack struct {
	sequence  uint64
	count     int // messages of an atomic batch
	duplicate bool
	tracked   bool // from the expected stream and domain
	foreign   bool // from a stream that the configuration excludes
	err       error
}

var (
	errBadAck      = errors.New("the answer is no acknowledgement")
	errOtherStream = errors.New("it leads to another stream")
)

// An ackReader interprets the answers to publishes.
type ackReader struct {
	stream     string // empty: any
	domain     string
	onlyDomain bool
	prefix     []byte // of the usual answer, up to the sequence
}

func newAckReader(stream, domain string, onlyDomain bool) ackReader {
	r := ackReader{stream: stream, domain: domain, onlyDomain: onlyDomain}
	if r.prefix = fmt.Appendf(nil, `{"stream":%q,`, stream); domain != "" {
		r.prefix = fmt.Appendf(r.prefix, `"domain":%q,`, domain)
	}
	r.prefix = append(r.prefix, `"seq":`...)
	return r
}

func (r *ackReader) read(m *nats.Msg) ack {
	if a, ok := r.readUsual(m.Data); ok {
		return a
	}
	if isNoResponders(m) {
		return ack{err: nats.ErrNoResponders}
	}
	return r.readJSON(m.Data)
}

func isNoResponders(m *nats.Msg) bool { return len(m.Data) == 0 && m.Header.Get("Status") == "503" }

func (r *ackReader) readJSON(data []byte) ack {
	var p pubAck
	if err := json.Unmarshal(data, &p); err != nil {
		return ack{err: fmt.Errorf("%w: %w", errBadAck, err)}
	}
	switch {
	case r.stream != "" && p.Stream != "" && p.Stream != r.stream:
		return ack{foreign: true, err: fmt.Errorf("%w, %s", errOtherStream, p.Stream)}
	case p.Error != nil:
		return ack{err: p.Error}
	case p.Stream == "" || p.Sequence == 0:
		return ack{err: errBadAck}
	case r.onlyDomain && p.Domain != r.domain:
		return ack{foreign: true, err: fmt.Errorf("%w, %s of domain %q", errOtherStream, p.Stream, p.Domain)}
	}
	return ack{sequence: p.Sequence, count: p.Count, duplicate: p.Duplicate, tracked: r.stream != "" && p.Domain == r.domain}
}

// readUsual reads the two forms that nearly all answers have. ok means that it understood every byte.
func (r *ackReader) readUsual(data []byte) (a ack, ok bool) {
	const maxDigits = 19 // cannot overflow
	rest, ok := bytes.CutPrefix(data, r.prefix)
	if !ok || r.stream == "" || len(rest) == 0 || rest[0] < '1' || rest[0] > '9' {
		return ack{}, false
	}
	digits := 0
	for ; digits < min(len(rest), maxDigits) && '0' <= rest[digits] && rest[digits] <= '9'; digits++ {
		a.sequence = 10*a.sequence + uint64(rest[digits]-'0')
	}
	a.tracked = true
	switch string(rest[digits:]) {
	case "}":
		return a, true
	case `,"duplicate":true}`, `,"duplicate": true}`:
		a.duplicate = true
		return a, true
	}
	return ack{}, false
}

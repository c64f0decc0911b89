package jetstream

import (
	"errors"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"
)

func TestReadAnswer(t *testing.T) {
	for _, tt := range []struct {
		answer, stream string
		duplicate      bool
		err            error
	}{
		{`{"stream":"EDGE","seq":7}`, "EDGE", false, nil},
		{`{"stream":"EDGE","seq":7}`, "", false, nil},
		{`{"stream":"EDGE","seq":7,"duplicate": true}`, "EDGE", true, nil},
		{`{"stream":"EDGE","seq":7,"duplicate":true}`, "EDGE", true, nil},
		{`{"stream":"EDGE","domain":"hub","seq":18446744073709551615}`, "EDGE", false, nil},
		{`{"duplicate":true,"seq":7,"stream":"EDGE","later":{}}`, "EDGE", true, nil},
		{`{"stream":"OTHER","seq":7}`, "EDGE", false, errOtherStream},
		{`{"stream":"EDGES","seq":7}`, "EDGE", false, errOtherStream},
		{`{"stream":"EDGE","seq":0}`, "EDGE", false, errBadAck},
		{`{"stream":"EDGE","seq":-7}`, "EDGE", false, errBadAck},
		{`{"stream":"EDGE","seq":007}`, "EDGE", false, errBadAck},
		{`{"stream":"EDGE","seq":7`, "EDGE", false, errBadAck},
		{`{"stream":"EDGE","seq":7}}`, "EDGE", false, errBadAck},
		{`{"stream":"EDGE"}`, "EDGE", false, errBadAck},
		{`{"seq":7}`, "EDGE", false, errBadAck},
		{``, "EDGE", false, errBadAck},
		{`OK`, "", false, errBadAck},
		{`{}`, "", false, errBadAck},
	} {
		r := newAckReader(tt.stream, "", false)
		if a := r.read(&nats.Msg{Data: []byte(tt.answer)}); a.duplicate != tt.duplicate || !errors.Is(a.err, tt.err) {
			t.Errorf("%s for %q: %+v", tt.answer, tt.stream, a)
		}
	}
}

func TestReadAnswerKnowsRefusals(t *testing.T) {
	answer := `{"error":{"code":503,"err_code":10077,"description":"maximum messages exceeded"},"stream":"EDGE","seq":0}`
	r := newAckReader("EDGE", "", false)
	err := r.read(&nats.Msg{Data: []byte(answer)}).err
	var api *natsjs.APIError
	if !errors.As(err, &api) || api.ErrorCode != 10077 || api.Description != "maximum messages exceeded" {
		t.Errorf("%v", err)
	}
	if err := r.read(&nats.Msg{Header: nats.Header{"Status": {"503"}}}).err; !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("%v", err)
	}
}

// FuzzReadAnswer compares the short way through an answer with the long one:
// what the short one understands, the long one understands in the same way.
func FuzzReadAnswer(f *testing.F) {
	for _, seed := range []string{
		`{"stream":"EDGE","seq":7}`, `{"stream":"EDGE","seq":7,"duplicate": true}`, `{"stream":"EDGE","seq":007}`,
		`{"stream":"EDGE","domain":"hub","seq":7}`, `{"error":{"code":503},"stream":"EDGE","seq":0}`, `{"stream":"EDGE","seq":`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, domain := range []string{"", "hub"} {
			r := newAckReader("EDGE", domain, domain != "")
			want := r.readJSON(data)
			if got, ok := r.readUsual(data); ok && got != want {
				t.Fatalf("%q: %+v, want %+v", data, got, want)
			}
		}
	})
}

func TestOnlyTheConfiguredDomainAcknowledges(t *testing.T) {
	r := newAckReader("EDGE", "hub", true)
	for answer, want := range map[string]bool{
		`{"stream":"EDGE","domain":"hub","seq":7}`:  true,
		`{"stream":"EDGE","domain":"leaf","seq":7}`: false,
		`{"stream":"EDGE","seq":7}`:                 false,
	} {
		if a := r.read(&nats.Msg{Data: []byte(answer)}); (a.err == nil) != want || a.foreign == want {
			t.Errorf("%s: %+v", answer, a)
		}
	}
}

// The server's own table is the reference: only errors about the size of one message are permanent.
func TestOnlySizeErrorsArePermanent(t *testing.T) {
	var permanent []server.ErrorIdentifier
	for id, e := range server.ApiErrors {
		if classify(&natsjs.APIError{Code: e.Code, ErrorCode: natsjs.ErrorCode(e.ErrCode), Description: e.Description}) == classPermanent {
			permanent = append(permanent, id)
		}
	}
	if slices.Sort(permanent); !slices.Equal(permanent, []server.ErrorIdentifier{server.JSStreamMessageExceedsMaximumErr, server.JSStreamHeaderExceedsMaximumErr}) {
		t.Errorf("permanent: %v", permanent)
	}
	for cause, want := range map[error]errorClass{
		server.ErrMsgTooLarge: classPermanent, server.ErrMaxBytes: classTransient, server.ErrMaxMsgs: classTransient,
		server.ErrMaxMsgsPerSubject: classTransient, server.ErrStoreClosed: classTransient,
	} {
		e := server.NewJSStreamStoreFailedError(cause)
		if got := classify(&natsjs.APIError{ErrorCode: natsjs.ErrorCode(e.ErrCode), Description: e.Description}); got != want {
			t.Errorf("%v: class %d, want %d", cause, got, want)
		}
	}
}

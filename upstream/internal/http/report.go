package http

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	maxItems = 1 << 20
	// maxCauses bounds the items whose error text is kept, and maxCause the bytes of each.
	maxCauses, maxCause = 1000, 1 << 10
)

var (
	otlpPath  = regexp.MustCompile(`/v1\w*/(traces|metrics|logs|profiles)/?$`)
	pageStart = regexp.MustCompile(`(?i)<(!doctype )?html`)
)

// A report is what the body of a 2xx response says about failures. The zero value reports none.
type report struct {
	failure string   // the server's words, if it has not stored everything
	items   []uint16 // of a bulk API: for each action the status of its error, or 0
	causes  map[int]string
	cutOff  bool // the body has ended before it told
	page    bool // it is a web page
}

// readReport reads as much of a body as it needs. It calls next after each item of a bulk API, of which it keeps little.
// A body of another form is no error.
func readReport(resp *http.Response, body io.Reader, next func()) (r report, err error) {
	if strings.Contains(resp.Header.Get("Content-Type"), "protobuf") {
		data, err := io.ReadAll(body)
		r.readProtobuf(data, otlpPath.MatchString(resp.Request.URL.Path))
		return r, err
	}
	in := json.NewDecoder(body)
	err = r.readJSON(in, next)
	if isHTML(resp.Header) && errors.As(err, new(*json.SyntaxError)) {
		text, err := io.ReadAll(io.MultiReader(in.Buffered(), body))
		r.page = pageStart.Match(text)
		return r, err
	}
	if errors.Is(err, io.EOF) || errors.As(err, new(*json.SyntaxError)) || errors.As(err, new(*json.UnmarshalTypeError)) {
		err = nil
	}
	return r, err
}

func (r *report) readJSON(in *json.Decoder, next func()) error {
	first, err := in.Token()
	if first != json.Delim('{') {
		return err
	}
	for err == nil {
		var name json.Token
		name, err = in.Token()
		if err != nil || name == json.Delim('}') {
			break
		}
		if name == "items" {
			err = r.readItems(in, next)
			continue
		}
		var value json.RawMessage
		err = in.Decode(&value)
		switch {
		case name == "partialSuccess", name == "partial_success":
			r.readPartialSuccess(value)
		case name != "errors":
		case string(value) == "false":
			return nil
		case string(value) == "true", bytes.HasPrefix(value, []byte("[")) && len(bytes.Trim(value, "[] \t\r\n")) > 0:
			r.failure = `"errors": ` + string(value)
		}
	}
	return err
}

func (r *report) readItems(in *json.Decoder, next func()) error {
	first, err := in.Token()
	if first == json.Delim('{') {
		return io.EOF // its members would be taken for those of the report
	}
	if first != json.Delim('[') {
		return err
	}
	r.causes = map[int]string{}
	for in.More() && len(r.items) < maxItems {
		var item map[string]struct { // by the name of the action
			Status uint16
			Error  json.RawMessage
		}
		if err := in.Decode(&item); err != nil && !errors.As(err, new(*json.UnmarshalTypeError)) {
			return err
		}
		var failed uint16
		for action, result := range item {
			hasError := len(result.Error) > 0 && string(result.Error) != "null"
			if hasError || result.Status >= http.StatusMultipleChoices && action != "delete" { // a missing document is no error there
				failed = cmp.Or(result.Status, http.StatusBadRequest)
			}
			if bytes.Contains(result.Error, []byte(`"index_closed_exception"`)) { // it has 400, but passes as a block does
				failed = http.StatusForbidden
			}
			if hasError && len(r.causes) < maxCauses {
				r.causes[len(r.items)] = string(result.Error[:min(len(result.Error), maxCause)])
			}
		}
		r.items = append(r.items, failed)
		next()
	}
	_, err = in.Token()
	return err
}

// readPartialSuccess reads OTLP's JSON, in which the name of the count depends on the signal. A count of 0 is a warning.
func (r *report) readPartialSuccess(value json.RawMessage) {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(value, &fields) // any other value has no count
	for name, count := range fields {
		if strings.HasPrefix(name, "rejected") && bytes.ContainsAny(count, "123456789") {
			r.failure = "a partial success: " + string(value)
		}
	}
}

// readProtobuf reads OTLP's response, which has the same field numbers for all signals. Those of another API may be the
// same too, so a count without a message is believed only at OTLP's own paths.
func (r *report) readProtobuf(body []byte, otlp bool) {
	const partialSuccessField, rejectedField, messageField = 1, 1, 2
	partial, _ := protowire.ConsumeBytes(findField(body, partialSuccessField, protowire.BytesType))
	rejected, _ := protowire.ConsumeVarint(findField(partial, rejectedField, protowire.VarintType))
	text, _ := protowire.ConsumeBytes(findField(partial, messageField, protowire.BytesType))
	if rejected > 0 && (otlp || len(text) > 0) {
		r.failure = fmt.Sprintf("a partial success: %d rejected: %s", rejected, text)
	}
}

// findField returns the encoded value of a protobuf field, or nil.
func findField(data []byte, number protowire.Number, kind protowire.Type) []byte {
	for {
		n, k, size := protowire.ConsumeField(data)
		switch {
		case size < 0:
			return nil
		case n == number && k == kind:
			return data[protowire.SizeTag(n):size]
		}
		data = data[size:]
	}
}

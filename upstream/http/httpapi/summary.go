package httpapi

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
)

// A summary is what a JSON response says about failures. It is much smaller than a long response.
type summary struct {
	start          []byte // of the body
	errors         json.RawMessage
	partialSuccess json.RawMessage
	results        results
	incomplete     bool // reading has failed, or the object does not end
}

// readSummary calls progress after each result of a bulk request. A body that is no JSON object reports no failure.
func readSummary(body io.Reader, progress func()) *summary {
	buffered := bufio.NewReaderSize(body, sniffedBytes)
	start, _ := buffered.Peek(sniffedBytes) // the next read repeats an error
	s, in := &summary{start: bytes.Clone(start)}, json.NewDecoder(buffered)
	first, err := in.Token()
	if first == json.Delim('{') {
		s.incomplete = s.readMembers(in, progress) != nil
	} else {
		s.incomplete = err != nil && !errors.Is(err, io.EOF) && !errors.As(err, new(*json.SyntaxError))
	}
	return s
}

func (s *summary) readMembers(in *json.Decoder, progress func()) error {
	for {
		name, err := in.Token()
		if err != nil {
			return err
		}
		switch name {
		case json.Delim('}'):
			return nil
		case "items":
			err = s.results.read(in, progress)
		case "errors":
			err = in.Decode(&s.errors)
		case "partialSuccess", "partial_success":
			err = in.Decode(&s.partialSuccess)
		default:
			err = in.Decode(new(json.RawMessage))
		}
		if err != nil {
			return err
		}
	}
}

// hasErrors reports whether "errors" is true, or a list with entries.
func (s *summary) hasErrors() bool {
	return string(s.errors) == "true" || bytes.HasPrefix(s.errors, []byte("[")) && len(bytes.Trim(s.errors, "[] \t\r\n")) > 0
}

// report confirms the request unless the response names a failure.
func (s *summary) report() Report {
	switch {
	case rejectsAny(s.partialSuccess):
		return Report{Outcome: PartlyRejected, Reason: "with a partial success", Text: string(s.partialSuccess)}
	case s.hasErrors():
		return Report{Outcome: Unconfirmed, Reason: `with "errors"`, Text: string(s.errors)}
	}
	return Report{Outcome: Confirmed}
}

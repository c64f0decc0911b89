package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

// bulk is the bulk API of Elasticsearch and OpenSearch. Its response has one result for each action, in their order.
var bulk = &API{
	recognizes: func(r *Request) bool { return strings.HasSuffix(strings.TrimSuffix(r.URL.Path, "/"), "/_bulk") },
	acknowledge: func(*Request) Acknowledgement {
		return Acknowledgement{Status: http.StatusOK, ContentType: "application/json", Body: `{"took":0,"errors":false,"items":[]}` + "\n"}
	},
	prepare: widenFilter,
	confirm: func(r *Request, resp *Response) Report {
		return matchResults(SplitActions(r.PlainBody()), readSummary(resp.Body, resp.Progress))
	},
}

const (
	maxItems = 1 << 20
	// maxCauses bounds the items whose error text is kept, and maxCause the bytes of each.
	maxCauses, maxCause = 1000, 1 << 10
)

var actionLine = regexp.MustCompile(`^\s*\{\s*"(index|create|update|delete)"\s*:\s*\{`)

// An Action is a part of a bulk request: a line, and except for "delete" the next one.
type Action struct {
	Name string
	Text []byte
}

// BeginsWithAction reports whether a body looks like a bulk request.
func BeginsWithAction(body []byte) bool { return actionLine.Match(body) }

// SplitActions returns nil unless the body is a bulk request.
func SplitActions(body []byte) (actions []Action) {
	for len(bytes.TrimSpace(body)) > 0 {
		match := actionLine.FindSubmatch(body)
		if match == nil {
			return nil
		}
		name := string(match[1])
		_, rest, _ := bytes.Cut(body[len(match[0]):], []byte("\n"))
		if name != "delete" {
			_, rest, _ = bytes.Cut(rest, []byte("\n"))
		}
		actions, body = append(actions, Action{name, body[:len(body)-len(rest)]}), rest
	}
	return actions
}

// widenFilter replaces filter_path by the narrowest filter that leaves a result for each action.
func widenFilter(u *url.URL) {
	pairs := strings.Split(u.RawQuery, "&")
	for i, pair := range pairs {
		plain, _ := url.QueryUnescape(pair) // the server rejects a malformed one
		if strings.HasPrefix(plain, "filter_path=") {
			pairs[i] = "filter_path=errors,items.*.error,items.*.status"
		}
	}
	u.RawQuery = strings.Join(pairs, "&")
}

// An Item is the result of an action.
type Item struct {
	Status int    // of its error, or 0 if the action has succeeded
	Cause  string // may be empty
	Exists bool   // the error is that "create" has found the document
}

// results are the "items" of a response.
type results struct {
	items  []Item
	failed int
	vague  bool // an item has neither a status nor an error
}

// A result is an item as the server sends it, below the name of its action.
type result struct {
	Status uint16
	Error  json.RawMessage
}

func (r *results) read(in *json.Decoder, progress func()) error {
	first, err := in.Token()
	if first == json.Delim('{') {
		return io.EOF // its members would be taken for those of the response
	}
	if first != json.Delim('[') {
		return err
	}
	for in.More() {
		if len(r.items) == maxItems {
			return io.EOF
		}
		var byAction map[string]result
		err := in.Decode(&byAction)
		if err != nil && !errors.As(err, new(*json.UnmarshalTypeError)) {
			return err
		}
		r.add(byAction)
		progress()
	}
	_, err = in.Token()
	return err
}

func (r *results) add(byAction map[string]result) {
	var item Item
	succeeded := false
	for action, result := range byAction {
		status, hasError := int(result.Status), len(result.Error) > 0 && string(result.Error) != "null"
		switch {
		case !hasError && (status/100 == 2 || action == "delete" && status == http.StatusNotFound):
			succeeded = true
		case hasError, status != 0:
			item.Status = cmp.Or(status, http.StatusBadRequest)
		}
		if hasError && r.failed < maxCauses {
			item.Cause = string(result.Error[:min(len(result.Error), maxCause)])
		}
	}
	if item.Status != 0 {
		r.failed++
	} else if !succeeded {
		r.vague = true
	}
	r.items = append(r.items, item)
}

// matchResults requires a result for each action, or "errors": false and no list of results that contradicts it.
// actions is nil if the request cannot be read.
func matchResults(actions []Action, s *summary) Report {
	items, failed := s.results.items, s.results.failed > 0
	matched := actions != nil && len(items) == len(actions) && !s.results.vague
	tooFew := len(items) > 0 && len(items) < len(actions) && !s.incomplete
	switch {
	case matched && failed:
		for i, action := range actions {
			items[i].Exists = action.Name == "create" && items[i].Status == http.StatusConflict
		}
		return Report{Outcome: Itemized, Items: items}
	case matched && !s.hasErrors(), string(s.errors) == "false" && !failed && !tooFew:
		return Report{Outcome: Confirmed}
	case s.incomplete:
		return unconfirmed(incompleteBody + quote(s.start))
	}
	return unconfirmed("without a result for each action" + quote(s.start))
}

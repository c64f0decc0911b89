package httpapi

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

// bulk is the bulk API of Elasticsearch and OpenSearch. Its response has one result for each action, in their order.
// A conflict and the badDocument types are final. Any other error may be the cluster's, even with 400, as at its limit of shards.
var bulk = &API{
	recognizes:  func(r *Request) bool { return strings.HasSuffix(strings.TrimSuffix(r.URL.Path, "/"), "/_bulk") },
	acknowledge: acknowledgeBulk,
	memory:      (*Request).streamMemory,
	prepare:     widenFilter,
	part:        bulkPart,
	confirm:     confirmBulk,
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

// bulkPart requires the last action's document, because the next request's action would be taken for it. All requests with ids
// share a series, since an index can have several names.
func bulkPart(r *Request, body []byte, _ int) *Part {
	actions := SplitActions(body)
	if actions == nil {
		return nil
	}
	last := actions[len(actions)-1]
	if last.Name != "delete" && !bytes.Contains(bytes.TrimSpace(last.Text), []byte("\n")) {
		return nil
	}
	p := linesPart(r.URL.Path, bytes.TrimSpace(body))
	p.Series, p.Actions = indexesOf(r, actions), len(actions)
	if bytes.Contains(body, []byte(`"_id"`)) {
		p.Series = append(p.Series, "documents with ids")
	}
	return p
}

var indexMember = regexp.MustCompile(`"_index"\s*:\s*"([^"]*)"`)

// indexesOf returns the names by which actions address their indexes.
func indexesOf(r *Request, actions []Action) (names []string) {
	fallback := defaultIndex(r)
	for _, action := range actions {
		line, _, _ := bytes.Cut(bytes.TrimSpace(action.Text), []byte("\n"))
		name := fallback
		if match := indexMember.FindSubmatch(line); match != nil {
			name = string(match[1])
		}
		if len(names) == 0 || names[len(names)-1] != "index "+name {
			names = append(names, "index "+name)
		}
	}
	return names
}

func defaultIndex(r *Request) string {
	return strings.Trim(path.Base(path.Dir(path.Clean(r.URL.Path))), "/")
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

// An Item is the result of one record, such as an action.
type Item struct {
	Record []byte
	Status int    // of its error, or 0
	Cause  string // may be empty
	Bad    bool   // the error is the record's own, so that a repeat would fail too, or do harm
	Exists bool   // the error is that "create" has found the document
	Unread bool   // the server has stopped before it
}

// badDocument has the types of the errors that a document or its action causes.
var badDocument = []string{
	"mapper_parsing_exception", "document_parsing_exception", "strict_dynamic_mapping_exception", "document_missing_exception",
	"invalid_index_name_exception",
}

func (r result) isBad() bool {
	var cause struct{ Type string }
	_ = json.Unmarshal(r.Error, &cause) // some servers send a string
	return r.Status == http.StatusConflict || slices.Contains(badDocument, cause.Type)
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
			item.Status, item.Bad = cmp.Or(status, http.StatusBadRequest), result.isBad()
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

// confirmBulk decodes the whole request, which may be large, only if the response is not a plain success.
func confirmBulk(r *Request, resp *Response) Report {
	s := readSummary(resp.Body, resp.Progress)
	if string(s.errors) == "false" && s.results.failed == 0 && (s.results.items == nil || s.incomplete || len(s.results.items) == r.countActions()) {
		return Report{Outcome: Confirmed}
	}
	return matchResults(SplitActions(r.PlainBody()), s)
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
			items[i].Record = action.Text
			if !bytes.HasSuffix(action.Text, []byte("\n")) {
				items[i].Record = append(slices.Clip(action.Text), '\n')
			}
			items[i].Exists = action.Name == "create" && items[i].Status == http.StatusConflict
		}
		return Report{Outcome: Itemized, Items: items}
	case matched && !s.hasErrors(), string(s.errors) == "false" && !failed && !tooFew:
		return Report{Outcome: Confirmed}
	case s.incomplete:
		return unconfirmed(incompleteBody).saying(s.start)
	}
	return unconfirmed("without a result for each action").saying(s.start)
}

// asElasticsearch returns a success with the header without which Elasticsearch's clients raise an error.
func asElasticsearch(body string) Acknowledgement {
	ack := successInJSON(body)
	ack.Header = http.Header{"X-Elastic-Product": {"Elasticsearch"}}
	return ack
}

// probeElasticsearch cannot know the server's version. With 8, clients leave out _type, which current servers reject.
func probeElasticsearch(path string) (Acknowledgement, bool) {
	const about = `{"name":"sluice","cluster_name":"sluice-relay","version":{"number":"8.19.0","build_flavor":"default"},"tagline":"You Know, for Search"}`
	if path == "/_cluster/health" {
		return asElasticsearch(`{"cluster_name":"sluice-relay","status":"green","timed_out":false}`), true
	}
	return asElasticsearch(about), path == ""
}

// documentPath matches the requests by which the same clients write one document.
var documentPath = regexp.MustCompile(`/_(doc|create|update)(/|$)`)

func acknowledgeBulk(r *Request) Acknowledgement {
	ack := asElasticsearch(`{"took":0,"errors":false,"items":[`)
	ack.Rest = func(w io.Writer) {
		writeItems(w, r)
		_, _ = io.WriteString(w, "]}\n") // fails when the client is gone
	}
	return ack
}

// fluentBitItems bounds the bytes of items for Fluent Bit. It reads them only after an error, and repeats a request
// whose response exceeds its buffer of 512 KB.
const fluentBitItems = 400 << 10

var successOf = map[string]string{
	"index":  `"result":"created","status":201`,
	"create": `"result":"created","status":201`,
	"update": `"result":"updated","status":200`,
	"delete": `"result":"deleted","status":200`,
}

// writeItems writes a success for each action. The id is empty if the server will choose it.
func writeItems(w io.Writer, r *Request) {
	bounded := strings.HasPrefix(r.Header.Get("User-Agent"), "Fluent-Bit")
	inPath, _ := json.Marshal(defaultIndex(r)) // a string never fails
	separator, written := "", 0
	for name, line := range r.actionLines() {
		var byName map[string]struct {
			Index json.RawMessage `json:"_index"`
			ID    json.RawMessage `json:"_id"`
		}
		_ = json.Unmarshal(line, &byName) // the server judges the line
		index, id := cmp.Or(string(byName[name].Index), string(inPath)), cmp.Or(string(byName[name].ID), `""`)
		n, err := fmt.Fprintf(w, `%s{"%s":{"_index":%s,"_id":%s,%s}}`, separator, name, index, id, successOf[name])
		separator, written = ",", written+n
		if err != nil || bounded && written > fluentBitItems {
			return
		}
	}
}

func (r *Request) countActions() (n int) {
	for range r.actionLines() {
		n++
	}
	return n
}

// actionLines yields the name and the first 4 KiB of each action's line, up to the first that cannot be read.
func (r *Request) actionLines() iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		plain, err := r.openPlain()
		in, isDocument := bufio.NewReader(io.LimitReader(plain, MaxRequest)), false
		for err == nil {
			var line []byte
			line, err = in.ReadSlice('\n')
			if isDocument {
				isDocument = false
			} else if len(bytes.TrimSpace(line)) > 0 {
				match := actionLine.FindSubmatch(line)
				if match == nil || !yield(string(match[1]), line) {
					return
				}
				isDocument = string(match[1]) != "delete"
			}
			for errors.Is(err, bufio.ErrBufferFull) {
				_, err = in.ReadSlice('\n')
			}
		}
	}
}

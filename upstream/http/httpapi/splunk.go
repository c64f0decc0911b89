package httpapi

import (
	"bytes"
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// splunk is Splunk's HTTP Event Collector. It stores the events before the one that a 400 numbers, and reads none after it.
var splunk = &API{
	recognizes:  func(r *Request) bool { return splunkPath.MatchString(r.URL.Path) },
	acknowledge: func(*Request) Acknowledgement { return successInJSON(`{"text":"Success","code":0}`) },
	confirm:     confirmOther,
	explain:     explainSplunk,
	records:     splitEvents,
}

// badEventCodes are those of an invalid format, a missing event, a blank one, and bad fields. An unknown index is a setting.
var badEventCodes = []int{6, 12, 13, 15}

func explainSplunk(r *Request, f *Failure) Report {
	var said struct {
		Code   int  `json:"code"`
		Number *int `json:"invalid-event-number"`
	}
	numbered := f.Status == http.StatusBadRequest && json.Unmarshal(f.Start, &said) == nil && said.Number != nil
	if !numbered || !slices.Contains(badEventCodes, said.Code) || strings.Contains(r.URL.Path, "/collector/raw") {
		return Report{}
	}
	events, bad := splitEvents(r.PlainBody()), *said.Number
	if bad < 0 || bad >= len(events) {
		return Report{}
	}
	items := make([]Item, len(events))
	for i, event := range events {
		items[i] = Item{Record: event, Unread: i > bad}
	}
	items[bad].Status, items[bad].Bad = f.Status, true
	return Report{Outcome: Itemized, Items: items}
}

// splitEvents returns the JSON values of a body, or of an array that is the body, each with a line's end. Malformed text
// counts as an event up to the end of its line.
func splitEvents(body []byte) (events [][]byte) {
	var list []json.RawMessage
	if bytes.HasPrefix(bytes.TrimSpace(body), []byte("[")) && json.Unmarshal(body, &list) == nil {
		for _, event := range list {
			events = append(events, append(slices.Clip(event), '\n'))
		}
		return events
	}
	for body = bytes.TrimSpace(body); len(body) > 0; {
		var event json.RawMessage
		if json.NewDecoder(bytes.NewReader(body)).Decode(&event) != nil {
			event, _, _ = bytes.Cut(body, []byte("\n"))
		}
		events, body = append(events, append(slices.Clip(event), '\n')), bytes.TrimSpace(body[len(event):])
	}
	return events
}

var (
	splunkPath       = regexp.MustCompile(`/services/collector(/(event|raw)(/1\.0)?)?/?$`)
	splunkHealthPath = regexp.MustCompile(`^/services/collector/health(/1\.0)?$`)
)

func probeSplunk(path string) (Acknowledgement, bool) {
	return successInJSON(`{"text":"HEC is healthy","code":17}`), splunkHealthPath.MatchString(path)
}

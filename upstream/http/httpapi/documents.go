package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/url"
	"regexp"
)

// A Write is one action of Elasticsearch or OpenSearch. It is zero if the server chooses the id of its document.
type Write struct {
	Action    string // index, create, update or delete
	Index, ID string
}

// documentByID matches the paths that write one document, and captures its index, the kind of write and its id.
var documentByID = regexp.MustCompile(`/([^/]+)/_(doc|create|update)/([^/]+)/?$`)

// Writes returns one Write for each action of a bulk request, or the one of a request for a single document. It returns
// nil for any other request.
func (a *API) Writes(r *Request) (writes []Write) {
	if a != bulk {
		return singleWrite(r.URL)
	}
	inPath := defaultIndex(r)
	for name, line := range r.actionLines() {
		writes = append(writes, writeOf(name, line, inPath))
	}
	return writes
}

func singleWrite(u *url.URL) []Write {
	match := documentByID.FindStringSubmatch(u.EscapedPath())
	if match == nil {
		return nil
	}
	action := match[2]
	if action == "doc" {
		action = "index"
	}
	id, _ := url.PathUnescape(match[3]) // EscapedPath is valid
	return []Write{{Action: action, Index: match[1], ID: id}}
}

func writeOf(action string, line []byte, indexInPath string) Write {
	if !bytes.Contains(line, []byte(`"_id"`)) {
		return Write{}
	}
	var byAction map[string]struct {
		Index string          `json:"_index"`
		ID    json.RawMessage `json:"_id"`
	}
	_ = json.Unmarshal(line, &byAction) // the server judges the line
	target := byAction[action]
	id := string(target.ID) // a number is the same id as its text
	if id == "null" {
		return Write{}
	}
	_ = json.Unmarshal(target.ID, &id)
	if id == "" {
		return Write{}
	}
	return Write{Action: action, Index: cmp.Or(target.Index, indexInPath), ID: id}
}

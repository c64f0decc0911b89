//go:build interop

package destinations

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// This file has TestParity's simulated servers, which follow the documents of their APIs, and their traffic.

// A model is the state of a simulated server.
type model struct {
	mu       sync.Mutex
	appended []string             // records of which a repeat makes a duplicate
	keyed    map[string]string    // records that a repeat overwrites
	newest   map[string]time.Time // by Loki's tenant and stream
}

// A modelHandler serves a request with its decoded body and the model's lock. It returns an error for a malformed body.
type modelHandler func(m *model, w http.ResponseWriter, r *http.Request, body []byte) error

func startModel(handle modelHandler) func(*testing.T) database {
	return func(t *testing.T) database {
		m := &model{keyed: map[string]string{}, newest: map[string]time.Time{}}
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			if err != nil {
				panic(http.ErrAbortHandler)
			}
			if r.Header.Get("Content-Encoding") == "gzip" {
				body, err = gunzip(body)
			}
			m.mu.Lock()
			defer m.mu.Unlock()
			if err == nil {
				err = handle(m, w, r, body)
			}
			if err != nil {
				t.Errorf("the server got a malformed request: %v: %q", err, body)
				http.Error(w, err.Error(), http.StatusBadRequest)
			}
		}))
		t.Cleanup(server.Close)
		return database{server.Listener.Addr().String(), m.records}
	}
}

func (m *model) records() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	records := slices.Clone(m.appended)
	for key, value := range m.keyed {
		records = append(records, key+"="+value)
	}
	return records
}

func respondJSON(w http.ResponseWriter, status int, format string, args ...any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, format, args...)
}

// maxEntry is the most bytes of a log line at the simulated Loki and OTLP servers.
const maxEntry = 256

func longLine(n int) string { return badName(n) + strings.Repeat("-", maxEntry) }

// pushToLoki stores the valid entries, also if it responds with 400. It keeps one of several equal entries.
func (m *model) pushToLoki(w http.ResponseWriter, r *http.Request, body []byte) error {
	var push struct {
		Streams []struct {
			Stream struct{ Job string }
			Values [][2]string
		}
	}
	if err := json.Unmarshal(body, &push); err != nil {
		return err
	}
	var failures []string
	for _, s := range push.Streams {
		labels := fmt.Sprintf("{job=%q}", s.Stream.Job)
		stream := r.Header.Get("X-Scope-OrgID") + labels
		for _, entry := range s.Values {
			nanoseconds, err := strconv.ParseInt(entry[0], 10, 64)
			if err != nil {
				return err
			}
			at, line, oldest := time.Unix(0, nanoseconds).UTC(), entry[1], m.newest[stream].Add(-time.Hour)
			switch {
			case len(line) > maxEntry:
				failures = append(failures, fmt.Sprintf("Max entry size '%d' bytes exceeded for stream '%s' while adding an entry with length '%d' bytes",
					maxEntry, labels, len(line)))
			case at.Before(oldest):
				failures = append(failures, fmt.Sprintf("entry with timestamp %s ignored, reason: 'entry too far behind, oldest acceptable timestamp is: %s' for stream: %s",
					at, oldest.Format(time.RFC3339), labels))
			default:
				m.keyed[stream+line] = entry[0]
				if at.After(m.newest[stream]) {
					m.newest[stream] = at
				}
			}
		}
	}
	if failures != nil {
		http.Error(w, strings.Join(failures, ",\n"), http.StatusBadRequest)
	} else {
		w.WriteHeader(http.StatusNoContent)
	}
	return nil
}

// lokiWrite returns entries for one of two tenants. A bad entry is too long, or two hours late.
func lokiWrite(rng *rand.Rand, n int, bad bool) write {
	w := write{path: "/loki/api/v1/push", header: map[string]string{"Content-Type": "application/json", "X-Scope-OrgID": fmt.Sprint("tenant", n%2)}}
	entry := func(at time.Time, line string) string { return fmt.Sprintf(`["%d",%q]`, at.UnixNano(), line) }
	var entries []string
	for i := range 2 + rng.IntN(3) {
		entries = append(entries, entry(recordTime(n).Add(time.Duration(i)), recordName(n, i)))
	}
	if bad {
		w.bad = badName(n)
		kinds := []string{entry(recordTime(n), longLine(n)), entry(recordTime(n).Add(-2*time.Hour), w.bad)}
		entries = slices.Insert(entries, 1, kinds[rng.IntN(len(kinds))])
	}
	w.body = fmt.Appendf(nil, `{"streams":[{"stream":{"job":"plant"},"values":[%s]}]}`, strings.Join(entries, ","))
	return w
}

// exportLogs is an OTLP receiver for JSON, which rejects long records with a partial success.
func (m *model) exportLogs(w http.ResponseWriter, _ *http.Request, body []byte) error {
	var export struct {
		ResourceLogs []struct {
			ScopeLogs []struct {
				LogRecords []struct{ Body struct{ StringValue string } }
			}
		}
	}
	if err := json.Unmarshal(body, &export); err != nil {
		return err
	}
	rejected := 0
	for _, resource := range export.ResourceLogs {
		for _, scope := range resource.ScopeLogs {
			for _, record := range scope.LogRecords {
				if line := record.Body.StringValue; len(line) > maxEntry {
					rejected++
				} else {
					m.appended = append(m.appended, line)
				}
			}
		}
	}
	if rejected > 0 {
		respondJSON(w, http.StatusOK, `{"partialSuccess":{"rejectedLogRecords":"%d","errorMessage":"the body is too long"}}`, rejected)
	} else {
		respondJSON(w, http.StatusOK, "{}")
	}
	return nil
}

func otlpWrite(rng *rand.Rand, n int, bad bool) write {
	const record = `{"body":{"stringValue":%q}}`
	w := write{path: "/v1/logs", header: map[string]string{"Content-Type": "application/json"}}
	var records []string
	for i := range 2 + rng.IntN(3) {
		records = append(records, fmt.Sprintf(record, recordName(n, i)))
	}
	if bad {
		w.bad, records = badName(n), slices.Insert(records, 1, fmt.Sprintf(record, longLine(n)))
	}
	w.body = fmt.Appendf(nil, `{"resourceLogs":[{"scopeLogs":[{"logRecords":[%s]}]}]}`, strings.Join(records, ","))
	return w
}

// collectEvents is Splunk's HTTP Event Collector. It stores the events before the first blank one, which it numbers from 0.
func (m *model) collectEvents(w http.ResponseWriter, _ *http.Request, body []byte) error {
	for in, i := json.NewDecoder(bytes.NewReader(body)), 0; in.More(); i++ {
		var event struct{ Event string }
		if err := in.Decode(&event); err != nil {
			return err
		}
		if event.Event == "" {
			respondJSON(w, http.StatusBadRequest, `{"text":"Event field cannot be blank","code":13,"invalid-event-number":%d}`, i)
			return nil
		}
		m.appended = append(m.appended, event.Event)
	}
	respondJSON(w, http.StatusOK, `{"text":"Success","code":0}`)
	return nil
}

// splunkWrite puts a blank event anywhere after the first.
func splunkWrite(rng *rand.Rand, n int, bad bool) write {
	w := write{path: "/services/collector/event", header: map[string]string{"Content-Type": "application/json"}}
	count := 2 + rng.IntN(3)
	lastStored := rng.IntN(count)
	for i := range count {
		w.body = fmt.Appendf(w.body, `{"event":%q}`, recordName(n, i))
		if bad && i == lastStored {
			w.bad, w.body = badName(n), fmt.Appendf(w.body, `{"event":"","source":%q}`, badName(n))
		} else if bad && i > lastStored {
			w.collateral = append(w.collateral, recordName(n, i))
		}
	}
	return w
}

// applyBulk is the bulk API for one index, whose field "level" is mapped as a number.
func (m *model) applyBulk(w http.ResponseWriter, _ *http.Request, body []byte) error {
	var items []string
	failed := false
	for in := json.NewDecoder(bytes.NewReader(body)); in.More(); {
		var action map[string]struct {
			ID string `json:"_id"`
		}
		if err := in.Decode(&action); err != nil {
			return err
		}
		for name, target := range action {
			var d document
			if name != "delete" {
				if err := in.Decode(&d); err != nil {
					return err
				}
			}
			status, result := m.applyAction(name, target.ID, d)
			failed = failed || strings.HasPrefix(result, `"error"`)
			items = append(items, fmt.Sprintf(`{%q:{"_index":"logs","_id":%q,"status":%d,%s}}`, name, target.ID, status, result))
		}
	}
	respondJSON(w, http.StatusOK, `{"took":1,"errors":%t,"items":[%s]}`, failed, strings.Join(items, ","))
	return nil
}

type document struct {
	Name  string
	Level any
}

// applyAction returns the status of a bulk item, and its member "result" or "error".
func (m *model) applyAction(name, id string, d document) (status int, result string) {
	_, exists := m.keyed[id]
	_, numeric := d.Level.(float64)
	switch {
	case name == "delete" && !exists:
		return http.StatusNotFound, `"result":"not_found"`
	case name == "delete":
		delete(m.keyed, id)
		return http.StatusOK, `"result":"deleted"`
	case !numeric:
		return http.StatusBadRequest, `"error":{"type":"mapper_parsing_exception","reason":"failed to parse field [level] of type [long]"}`
	case name == "create" && exists:
		return http.StatusConflict, `"error":{"type":"version_conflict_engine_exception","reason":"version conflict, document already exists"}`
	case id == "":
		m.appended = append(m.appended, d.Name)
	default:
		m.keyed[id] = d.Name
	}
	if exists {
		return http.StatusOK, `"result":"updated"`
	}
	return http.StatusCreated, `"result":"created"`
}

// bulkWrites returns requests that add a document without an id, and write or delete one that their neighbors write too.
// A bad action has a string as its level, or creates a document that exists. Half of the requests have gzip.
func bulkWrites() generator {
	exists := map[int]bool{}
	return func(rng *rand.Rand, n int, bad bool) write {
		w := write{path: "/logs/_bulk", header: map[string]string{"Content-Type": "application/x-ndjson"}}
		add := func(action string, id int, name, level string) {
			w.body = fmt.Appendf(w.body, "{%q:{\"_id\":\"%d\"}}\n{\"name\":%q,\"level\":%s}\n", action, id, name, level)
		}
		id := n/4 + rng.IntN(2)
		if bad {
			w.bad, w.conflict = badName(n), exists[id] && rng.IntN(3) > 0
			if w.conflict {
				add("create", id, w.bad, "1")
			} else {
				add("index", id, w.bad, `"high"`)
			}
		}
		w.body = fmt.Appendf(w.body, "{\"index\":{}}\n{\"name\":%q,\"level\":1}\n", recordName(n, 0))
		deletes := rng.IntN(3) == 0
		switch {
		case deletes:
			w.body = fmt.Appendf(w.body, "{\"delete\":{\"_id\":\"%d\"}}\n", id)
		case exists[id]:
			add("index", id, recordName(n, 1), "1")
		default:
			add("create", id, recordName(n, 1), "1")
		}
		exists[id] = !deletes
		if rng.IntN(2) == 0 {
			var packed bytes.Buffer
			out := gzip.NewWriter(&packed)
			_, _ = out.Write(w.body) // nothing fails in memory
			_ = out.Close()
			w.header["Content-Encoding"], w.body = "gzip", packed.Bytes()
		}
		return w
	}
}

//go:build interop

package destinations

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/upstream/forward"
)

var (
	paritySeed = flag.Uint64("parity-seed", 1, "the seed of TestParity's requests")
	badRecords = flag.Bool("bad-records", true, "whether TestParity's requests have bad records")
)

const (
	// The first requests leave live, and the rest as a backlog. Bad records begin once the settings have delivered.
	firstGoodRequests, liveRequests = 4, 12
	// lastBadRequests all have a bad record, so that no later request can show that the server works.
	lastBadRequests = 20
	parityRoundTrip = 100 * time.Millisecond
	// Both limits make a backlog need enough requests for parityCuts. The larger one has room for hours of records.
	smallBatch, largeBatch = "8KiB", "48KiB"
)

// parityCuts loses three responses, two of them in succession. The sidecar is killed while it waits for a fourth.
var parityCuts = map[int64]cut{2: beforeResponse, 3: beforeResponse, 5: byClient, 7: beforeResponse}

// A parityAPI is a server, and the traffic for it.
type parityAPI struct {
	name     string
	start    func(*testing.T) database // its readings are all records, each with its final value
	requests int
	batch    string // the upstream's batch.bytes
	generate generator
	// duplicates means that the server stores a repeated record twice. Such a record must have its name from recordName.
	duplicates bool
}

// A generator returns request n, and is called for each n in order. If bad is true, the request should have a bad record.
type generator func(rng *rand.Rand, n int, bad bool) write

// A write is one request of a shipper.
type write struct {
	path   string
	header map[string]string
	body   []byte

	bad        string   // a text in the record that the server rejects, which must be in a dead letter
	conflict   bool     // the bad record is a conflict of create, which after a lost response can mean that it is stored
	collateral []string // good records that the server drops with the bad one, and that the relay may deliver
}

func recordName(n, i int) string { return fmt.Sprintf("record-%04d.%d", n, i) }
func badName(n int) string       { return fmt.Sprintf("bad-%04d", n) }

// TestParity sends the same requests to one server directly and to another through the relay, and compares what they hold.
func TestParity(t *testing.T) {
	t.Parallel()
	for _, api := range []parityAPI{
		{name: "Prometheus", start: startPrometheusWithShortWindow, requests: sampleRequests, batch: largeBatch, generate: sampleWrites(true)},
		{name: "VictoriaMetrics", start: startVictoriaDatabase, requests: sampleRequests, batch: largeBatch, generate: sampleWrites(false)},
		{name: "InfluxDB", start: startInfluxDatabase, requests: 300, batch: smallBatch, generate: lineWrite},
		{name: "InfluxDB without times", start: startInfluxDatabase, requests: 300, batch: smallBatch, generate: untimedLineWrite},
		{name: "remote write 2.0", start: startPrometheus3((*model).receiveVersion2), requests: sampleRequests, batch: largeBatch, generate: writeVersion2},
		{name: "OTLP metrics", start: startPrometheus3((*model).receiveMetrics), requests: sampleRequests, batch: largeBatch, generate: exportMetrics},
		{name: "Loki", start: startModel((*model).pushToLoki), requests: 300, batch: largeBatch, generate: lokiWrite},
		{name: "OTLP", start: startModel((*model).exportLogs), requests: 300, batch: smallBatch, generate: otlpWrite, duplicates: true},
		{name: "Splunk", start: startModel((*model).collectEvents), requests: 80, batch: smallBatch, generate: splunkWrite, duplicates: true},
		{name: "bulk", start: startModel((*model).applyBulk), requests: 160, batch: smallBatch, generate: bulkWrites(), duplicates: true},
	} {
		writes := api.traffic()
		t.Run(api.name+" with cuts and a kill", func(t *testing.T) { api.compare(t, writes, parityCuts) })
		if api.duplicates {
			t.Run(api.name+" without faults", func(t *testing.T) { api.compare(t, writes, nil) })
		}
	}
}

func (api parityAPI) traffic() (writes []write) {
	rng := rand.New(rand.NewPCG(*paritySeed, 0))
	for n := range api.requests {
		bad := n == firstGoodRequests || n > liveRequests && rng.IntN(10) == 0 || n >= api.requests-lastBadRequests
		writes = append(writes, api.generate(rng, n, bad && *badRecords))
	}
	return writes
}

func (api parityAPI) compare(t *testing.T, writes []write, cuts map[int64]cut) {
	t.Parallel()
	control, relayed := api.start(t), api.start(t)
	for _, w := range writes {
		_ = w.ship(t, "http://"+control.address) // a shipper drops what the server rejects
	}
	e := api.relay(t, relayed.address, writes, cuts)

	var copies map[string]int
	await(t, func() error { // a database may show its newest records late
		copies = countCopies(relayed.readings())
		return compareRecords(countCopies(control.readings()), copies, writes)
	})
	s := e.awaitStatus(status.drained)
	t.Logf("%d requests made %d records and %d dead letters", len(writes), len(copies), s.DeadLetters.Messages)
	if s.Gaps.Records > 0 {
		t.Errorf("the sidecar has %d gap records, want none", s.Gaps.Records)
	}
	duplicated, allowed := duplicatedRequests(copies), 0
	if api.duplicates && cuts != nil {
		allowed = s.possibleDuplicates()
	}
	if len(duplicated) > allowed {
		t.Errorf("%d requests have duplicates, want at most %d: %s; upstreams: %+v", len(duplicated), allowed, excerpt(duplicated), s.Upstreams)
	}
	e.checkDeadLetters(writes, cuts != nil)
}

// checkDeadLetters requires each bad record in a dead letter. Only a lost response justifies more dead letters than bad records.
func (e *edge) checkDeadLetters(writes []write, lostResponses bool) {
	letters, bad := e.deadLetterBodies(), 0
	for n, w := range writes {
		if w.bad == "" {
			continue
		}
		bad++
		kept := slices.ContainsFunc(letters, func(body string) bool { return strings.Contains(body, w.bad) })
		if !kept && (!lostResponses || !w.conflict) {
			e.t.Errorf("no dead letter has the bad record of request %d", n)
		}
	}
	if !lostResponses && len(letters) > bad {
		e.t.Errorf("%d bad records made %d dead letters", bad, len(letters))
	}
}

// ship sends a request as a plain shipper does, with three repeats after 429, 5xx or no response. It returns nil after 2xx.
func (w write) ship(t *testing.T, url string) (failure error) {
	t.Helper()
	for range 4 {
		req, err := http.NewRequest(http.MethodPost, url+w.path, bytes.NewReader(w.body))
		fixture.Must(t, err)
		req.SetBasicAuth("plant7", secret)
		for name, value := range w.header {
			req.Header.Set(name, value)
		}
		resp, err := web.Do(req)
		_, failure = readResponse(resp, err)
		if err == nil && resp.StatusCode != http.StatusTooManyRequests && resp.StatusCode < http.StatusInternalServerError {
			break
		}
	}
	return failure
}

// relay sends requests through a new sidecar, first live and then as a backlog, and returns when that has left.
func (api parityAPI) relay(t *testing.T, server string, writes []write, cuts map[int64]cut) *edge {
	address := harness.FreeAddr(t)
	stopLink := (&slowLink{server: server}).startAt(t, address)
	// This recipe is a plain relay with a login, which the other servers ignore.
	e := newRecipe(t, "https://influxdb.example.com:8086", "http://"+address).startEdge("to-influxdb.yaml",
		"--set", "sidecar.upstreams.central.batch.bytes="+api.batch, "--set", "sidecar.upstreams.central.backoff.max=1s")
	send := func(writes []write) {
		for _, w := range writes {
			fixture.Must(t, w.ship(t, e.url+"/v1/topics/parity/relay"))
		}
	}
	send(writes[:firstGoodRequests])
	e.awaitStatus(status.delivered)
	send(writes[firstGoodRequests:liveRequests])
	e.awaitProgress(status.drained)

	stopLink()
	send(writes[liveRequests:])
	link := &slowLink{server: server, roundTrip: parityRoundTrip, largeBody: 1, cuts: cuts}
	link.startAt(t, address)
	if cuts != nil {
		e.awaitProgress(func(status) bool { return link.withholding.Load() })
		e.Kill()
		e.Start()
	}
	e.awaitProgress(status.drained)
	for number := range cuts {
		if number > link.largeRequests.Load() {
			t.Errorf("the backlog has left before the cut of request %d", number)
		}
	}
	t.Logf("the backlog took %d requests", link.requests.Load())
	return e
}

// awaitProgress waits until done returns true. The time limit begins again whenever the backlog shrinks.
func (e *edge) awaitProgress(done func(status) bool) {
	e.t.Helper()
	for s := e.awaitStatus(func(status) bool { return true }); !done(s); {
		left := s.Backlog + s.Unsorted
		s = e.awaitStatus(func(s status) bool { return done(s) || s.Backlog+s.Unsorted < left })
	}
}

// possibleDuplicates returns the number of messages in the ranges that are reported as possibly duplicated.
func (s status) possibleDuplicates() (messages int) {
	for _, r := range s.Upstreams[0].Sender.Ranges {
		if r.Cause == forward.CauseUnanswered || r.Cause == forward.CauseRestart {
			messages += int(r.Messages())
		}
	}
	return messages
}

// deadLetterBodies returns the decoded bodies of all dead letters.
func (e *edge) deadLetterBodies() (bodies []string) {
	e.t.Helper()
	var letters []struct{ ID int }
	fixture.Must(e.t, json.Unmarshal([]byte(run(e.t, harness.Binary(), "dlq", "list", "--json", "--data", e.data)), &letters))
	for _, letter := range letters {
		body := []byte(run(e.t, harness.Binary(), "dlq", "show", strconv.Itoa(letter.ID), "--body", "--data", e.data))
		if plain, err := gunzip(body); err == nil {
			body = plain
		} else if plain, err := snappy.Decode(nil, body); err == nil {
			body = plain
		}
		bodies = append(bodies, string(body))
	}
	return bodies
}

func gunzip(body []byte) ([]byte, error) {
	in, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(in)
}

func countCopies(records []string) map[string]int {
	copies := map[string]int{}
	for _, record := range records {
		copies[record]++
	}
	return copies
}

// compareRecords returns an error unless both servers hold the same records, apart from duplicates and collateral ones.
func compareRecords(control, relayed map[string]int, writes []write) error {
	if len(control) < len(writes) {
		return fmt.Errorf("the control holds only %d records of %d requests", len(control), len(writes))
	}
	missing, extra := maps.Clone(control), maps.Clone(relayed)
	maps.DeleteFunc(missing, func(record string, _ int) bool { return relayed[record] > 0 })
	maps.DeleteFunc(extra, func(record string, _ int) bool { return control[record] > 0 })
	for _, w := range writes {
		for _, record := range w.collateral {
			delete(extra, record)
		}
	}
	var errs []error
	if len(missing) > 0 {
		errs = append(errs, fmt.Errorf("the relay's server lacks %d of %d records: %s", len(missing), len(control), excerpt(missing)))
	}
	if len(extra) > 0 {
		errs = append(errs, fmt.Errorf("the relay's server holds %d records that the control lacks: %s", len(extra), excerpt(extra)))
	}
	return errors.Join(errs...)
}

// duplicatedRequests returns the most copies of a record, by its name without the number within its request.
func duplicatedRequests(copies map[string]int) map[string]int {
	requests := map[string]int{}
	for record, count := range copies {
		if request, _, _ := strings.Cut(record, "."); count > 1 {
			requests[request] = max(requests[request], count)
		}
	}
	return requests
}

// excerpt prints the first records with their numbers of copies.
func excerpt(copies map[string]int) string {
	var first []string
	for _, record := range slices.Sorted(maps.Keys(copies))[:min(len(copies), 8)] {
		first = append(first, fmt.Sprintf("%s (%dx)", record, copies[record]))
	}
	return strings.Join(first, ", ")
}

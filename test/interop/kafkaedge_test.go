//go:build interop

package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/test/harness/kafka"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A kafkaEdge is a sidecar that forwards to Kafka, with the numbered messages that it has acknowledged.
type kafkaEdge struct {
	*sidecar
	topic  string // of the numbered messages, and the edge id
	places []place
}

// A place is the position of a message in the sidecar's spool.
type place struct {
	Queue  int
	Offset int64
}

// A posted is a line of a batch for the HTTP input.
type posted struct {
	Body        string            `json:"body"`
	ID          string            `json:"id,omitempty"`
	Key         string            `json:"key,omitempty"`
	Tag         string            `json:"tag,omitempty"`
	OrderingKey string            `json:"ordering_key,omitempty"`
	Properties  map[string]string `json:"properties,omitempty"`
}

// startKafkaEdge starts a sidecar whose upstream has the given keys. more are further keys of the sidecar.
func startKafkaEdge(t *testing.T, topic, keys string, more ...string) *kafkaEdge {
	t.Helper()
	// A new transaction coordinator that takes longer than the timeout would count as missing.
	config := fmt.Sprintf("{kind: kafka, %s, timeout: 1m, backoff: {min: 50ms, max: 500ms}}", keys)
	return &kafkaEdge{sidecar: startSidecar(t, config, append(more, "edge_id: "+topic)...), topic: topic}
}

// post stores messages once, also if the sidecar restarts meanwhile.
func (e *kafkaEdge) post(topic string, messages ...posted) ([]place, error) {
	var lines bytes.Buffer
	for _, m := range messages {
		if err := json.NewEncoder(&lines).Encode(m); err != nil {
			return nil, err
		}
	}
	var stored struct{ Messages []place }
	err := eventually(bootTime, func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.http+"/v1/topics/"+topic+"/messages", bytes.NewReader(lines.Bytes()))
		if err != nil {
			return err
		}
		req.Header = http.Header{"Content-Type": {"application/x-ndjson"}, "Idempotency-Key": {digest(lines.Bytes())}}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer func() { _ = resp.Body.Close() }()
		if resp.StatusCode != http.StatusOK {
			text, _ := io.ReadAll(resp.Body)
			return fmt.Errorf("%s: %s", resp.Status, text)
		}
		return json.NewDecoder(resp.Body).Decode(&stored)
	})
	return stored.Messages, err
}

func (e *kafkaEdge) mustPost(t *testing.T, topic string, messages ...posted) []place {
	t.Helper()
	places, err := e.post(topic, messages...)
	if err != nil {
		t.Fatal(err)
	}
	return places
}

// send posts the next numbered messages, with 23 ordering keys.
func (e *kafkaEdge) send(t *testing.T, count int) {
	t.Helper()
	messages := make([]posted, count)
	for i := range messages {
		n := len(e.places) + i
		messages[i] = posted{Body: strconv.Itoa(n), OrderingKey: fmt.Sprintf("key-%d", n%23)}
	}
	places, err := e.post(e.topic, messages...)
	if err != nil {
		t.Error(err)
	}
	e.places = append(e.places, places...)
}

// load sends numbered messages until stop is called.
func (e *kafkaEdge) load(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			e.send(t, 25)
		}
	})
	return func() { cancel(); sending.Wait() }
}

// await returns the first status that meets a condition.
func (e *kafkaEdge) await(t *testing.T, what string, met func(*status.Report) bool) (report *status.Report) {
	t.Helper()
	err := eventually(bootTime, func(context.Context) error {
		ctx, cancel := context.WithTimeout(t.Context(), bootTime) // of its own, so that the last error is the status
		defer cancel()
		text, err := fetch(ctx, e.http+"/v1/status")
		if err != nil {
			return err
		}
		report = new(status.Report)
		if err := json.Unmarshal([]byte(text), report); err != nil || met(report) {
			return err
		}
		return fmt.Errorf("backlog %d, problems %q, last error %q", report.Backlog, report.Problems, report.Upstreams[0].LastError)
	})
	if err != nil {
		t.Fatalf("waiting for %s: %v", what, err)
	}
	return report
}

func (e *kafkaEdge) drained(t *testing.T) *status.Report {
	t.Helper()
	return e.await(t, "an empty backlog", (*status.Report).Drained)
}

// awaitProblem waits until the status has a problem with the text, in any case, and requires that there is no dead letter.
func (e *kafkaEdge) awaitProblem(t *testing.T, text string) *status.Report {
	t.Helper()
	report := e.await(t, "a problem with "+strconv.Quote(text), func(r *status.Report) bool {
		all := strings.Join(r.Problems, "\n") + r.Upstreams[0].LastError
		return strings.Contains(strings.ToLower(all), strings.ToLower(text))
	})
	if n := report.DeadLetters.Messages; n != 0 {
		t.Errorf("%d dead letters", n)
	}
	return report
}

func atLeastOnce(r *status.Report) bool {
	return slices.ContainsFunc(r.Health, func(p health.Problem) bool { return p.Code == "upstream-at-least-once" })
}

// checkArrived requires all numbered messages, each key's in one partition and first seen in order. It returns the places of the duplicates.
func (e *kafkaEdge) checkArrived(t *testing.T, records []kafka.Record) (duplicates []place) {
	t.Helper()
	seen, last, partitions := map[int]bool{}, map[string]int{}, map[string]int{}
	for _, r := range records {
		n, err := strconv.Atoi(r.Value)
		if err != nil || n >= len(e.places) {
			t.Fatalf("%+v was not sent", r)
		}
		if seen[n] {
			duplicates = append(duplicates, e.places[n])
			continue
		}
		key := string(r.Key)
		if before, ok := last[key]; ok && (before > n || partitions[key] != r.Partition) {
			t.Fatalf("%s: %d in partition %d follows %d in partition %d", key, n, r.Partition, before, partitions[key])
		}
		seen[n], last[key], partitions[key] = true, n, r.Partition
	}
	if len(seen) != len(e.places) {
		t.Fatalf("%d of %d messages arrived", len(seen), len(e.places))
	}
	return duplicates
}

// checkExactlyOnce waits for the backlog, and requires that the numbered messages arrived once and that the status says so.
func (e *kafkaEdge) checkExactlyOnce(t *testing.T, c *kafka.Client) {
	t.Helper()
	report := e.drained(t)
	if duplicates := e.checkArrived(t, c.Read(t, e.topic)); len(duplicates) > 0 {
		t.Errorf("%d duplicates, the first at %+v", len(duplicates), duplicates[0])
	}
	if ranges := report.Upstreams[0].Sender.Ranges; len(ranges) > 0 || atLeastOnce(report) || report.DeadLetters.Messages > 0 {
		t.Errorf("ranges %+v, problems %q, %d dead letters; want none", ranges, report.Problems, report.DeadLetters.Messages)
	}
}

// checkAtLeastOnce is checkExactlyOnce with duplicates in reported ranges, and returns their number.
func (e *kafkaEdge) checkAtLeastOnce(t *testing.T, c *kafka.Client) int {
	t.Helper()
	ranges := e.drained(t).Upstreams[0].Sender.Ranges
	duplicates := e.checkArrived(t, c.Read(t, e.topic))
	for _, d := range duplicates {
		covers := func(r forward.Range) bool { return r.Source.Queue == d.Queue && r.From <= d.Offset && d.Offset < r.To }
		if !slices.ContainsFunc(ranges, covers) {
			t.Fatalf("the duplicate at %+v is in none of %+v", d, ranges)
		}
	}
	return len(duplicates)
}

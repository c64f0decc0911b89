package main

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// TestPoisonFromRefusalToReplay follows docs/guarantees.md with a broker that takes small messages only.
func TestPoisonFromRefusalToReplay(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	dir, large := t.TempDir(), strings.Repeat("x", 5000)
	sets := []string{"--set", "sidecar.streams=[{name: orders, topics: [orders], poison: block-key}]"}
	r := startAll(t, dir, append(sets, "--set", "broker.max_message=4KiB")...)
	try := func(line string) result {
		return call(t, nil, append(strings.Fields(line), "--data", filepath.Join(dir, "data"))...)
	}
	want := func(line string, code int, text string) {
		t.Helper()
		if got := try(line); got.code != code || !strings.Contains(got.out+got.err, text) {
			t.Fatalf("%s: want exit %d and %.80q, have %+v", line, code, text, got)
		}
	}
	for _, body := range []string{"first", large + "1", "second", large + "2", "third"} {
		postInOrder(t, "http://"+r.http_+"/v1/topics/orders/messages", "pump", body)
	}
	const drained = "status --until-drained --interval 10ms"
	want(drained, exitFailure, "4 undelivered. 1 dead-letter for core: Replay or drop")
	want("upstream drain core", exitFailure, "3 blocked for core")
	want("status --check", exitFailure, "degraded")
	want("dlq list --key pump", exitOK, "held")
	want("dlq show 1", exitOK, "topic orders")
	want("dlq show 1 --body", exitOK, large+"1")
	want("dlq show 99", exitFailure, "no such dead letter")
	want("dlq drop", exitUsage, "--all")
	want("dlq replay 1", exitFailure, "refused again")
	want("dlq drop --key pump", exitUsage, "1 message would be lost")
	want("dlq drop --key pump --yes", exitOK, "1 dropped")
	want(drained, exitFailure, "1 blocked for core")
	want("status", exitOK, "1 dead-letter")
	r.stop()

	r = startAll(t, dir, sets...)
	want("dlq replay --all", exitOK, "delivered")
	want(drained+" --json", exitOK, `"blocked_keys":0`)
	want("dlq list", exitOK, "no dead letters")
	got := call(t, nil, "consume", "orders", "-n", r.namesrv, "--group", "try", "--from", "first", "--count", "4")
	if got.out != "first\nsecond\n"+large+"2\nthird\n" {
		t.Errorf("the broker has %q", strings.ReplaceAll(got.out, large, "large"))
	}
}

func postInOrder(t *testing.T, url, key, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	req.Header.Set("X-Sluice-Ordering-Key", key)
	resp, err := http.DefaultClient.Do(req)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("post: %v, %v", resp, err)
	}
	resp.Body.Close()
}

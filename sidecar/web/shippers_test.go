package web

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

const chunked = "Transfer-Encoding: chunked"

// ship sends a request such as "POST /_bulk".
func ship(d *Door, request, headers, body string) *httptest.ResponseRecorder {
	method, target, _ := strings.Cut(request, " ")
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, target, strings.NewReader(body))
	addHeaders(r, headers)
	if strings.Contains(headers, chunked) {
		r.ContentLength = -1
	}
	d.serve(w, r)
	return w
}

func relayDoor(t *testing.T, s ingest.DoorSettings, o Options) (*Door, *ingesttest.Engine) {
	e := &ingesttest.Engine{}
	s.RelayTopic, s.RelayPaths = "lo%gs", append(s.RelayPaths, "/hook", "/metrics/job/*")
	return newDoor(t, ingest.Options{Engine: e, Settings: ingest.Settings{Name: s}}, o), e
}

func TestLargeRequestIsStoredCompressed(t *testing.T) {
	const fit = 20_000
	for _, headers := range []string{"", chunked, "Content-Encoding: snappy"} {
		for _, size := range []int{fit, fit + 1, fit + 2, 50 * fit} {
			d, e := relayDoor(t, ingest.DoorSettings{}, Options{MaxMessage: fit})
			body := strings.Repeat("abc", size)[:size]
			w := ship(d, "POST /hook", headers, body)
			if w.Code != http.StatusOK || d.o.Budget.Used() != 0 {
				t.Fatalf("%q, %d bytes: %d %s, and %d bytes leased", headers, size, w.Code, w.Body, d.o.Budget.Used())
			}
			m := e.Stored()[0]
			plain, err := message.Decompress(m.SysFlag, m.Body, size)
			if err != nil || string(plain) != body || len(m.Body) > fit || (m.SysFlag == 0) != (size == fit) {
				t.Errorf("%q, %d bytes: stored %d with the flags %v: %v", headers, size, len(m.Body), m.SysFlag, err)
			}
		}
	}
}

func TestRequestTooLargeToRestoreGoesAsGzip(t *testing.T) {
	d, e := relayDoor(t, ingest.DoorSettings{}, Options{MaxMessage: 20_000, Budget: membudget.New(membudget.Default).LimitRequests(200_000)})
	body := strings.Repeat("{\"index\":{}}\n"+strings.Repeat(" ", 9000)+"{}\n", 30)
	known, unknown := ship(d, "POST /_bulk", "", body), ship(d, "POST /hook", "", body)
	if strings.Count(known.Body.String(), "201") != 30 || unknown.Code != http.StatusRequestEntityTooLarge {
		t.Fatalf("got %s and %s", known.Body, unknown.Body)
	}
	m := e.Stored()[0]
	sent := httpapi.Request{Header: http.Header{"Content-Encoding": {message.ParseProperties(m.Properties)[httpprops.ContentEncoding]}}, Body: m.Body}
	if m.SysFlag != 0 || string(sent.PlainBody()) != body {
		t.Errorf("stored %q with the flags %v", m.Properties, m.SysFlag)
	}
}

func TestOversizedRequestIsReportedAtOnce(t *testing.T) {
	noise := make([]byte, 200_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for key, o := range map[string]Options{"max_message": {MaxMessage: 20_000}, "max_body": {MaxBody: 20_000}} {
		for _, headers := range []string{"", chunked} {
			fixture.Bubble(t, func(t *testing.T) {
				d, e := relayDoor(t, ingest.DoorSettings{}, o)
				w := ship(d, "POST /_bulk", headers, string(noise))
				ship(d, "POST /_bulk", headers, "small")
				e.Expect(t, "small")
				problems := d.o.Path.Status()[0].Problems()
				if w.Code != http.StatusRequestEntityTooLarge || len(problems) != 1 || !strings.Contains(problems[0].Cause, key) {
					t.Errorf("%s, %q: %d %v", key, headers, w.Code, problems)
				}
				time.Sleep(15 * time.Minute)
				if len(d.o.Path.Status()[0].Problems()) != 0 || d.o.Budget.Used() != 0 {
					t.Error("the problem or a lease stays")
				}
			})
		}
	}
}

func TestLimitDelaysAShipperOrGives503(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, e := relayDoor(t, ingest.DoorSettings{Limits: ingest.Limits{Door: ingest.Rate{Bytes: 1}}}, Options{})
		expect := func(headers string, size, status int, retryAfter string, delay time.Duration) {
			t.Helper()
			began := time.Now()
			w := ship(d, "POST /write", headers, strings.Repeat("x", size))
			if w.Code != status || w.Header().Get("Retry-After") != retryAfter || time.Since(began).Round(time.Second) != delay {
				t.Errorf("got %d %v after %s", w.Code, w.Header(), time.Since(began))
			}
		}
		expect("", 6, 204, "", 0)
		expect(httpforward.HeaderEdge+": e", 1, 429, "6", 0)
		expect("", 60, 204, "", 5*time.Second)
		expect("", 1, 503, "60", 0)
		time.Sleep(time.Hour)
		e.Fail(protocol.Busy("busy"))
		expect("", 1, 503, "1", 0)
	})
}

func TestBulkResponseHasAnItemForEachAction(t *testing.T) {
	const (
		body = `{"index":{}}` + "\n" + `{"delete":{}}` + "\n\n" + `{ "delete" : {"_id":"1"}}` + "\r\n" +
			`{"update":{"_index":"b","_id":"2"}}` + "\n{}\n" + `{"create":{}}` + "\n{}"
		want = `{"took":0,"errors":false,"items":[{"index":{"_index":"a","_id":"","result":"created","status":201}},` +
			`{"delete":{"_index":"a","_id":"1","result":"deleted","status":200}},{"update":{"_index":"b","_id":"2","result":"updated","status":200}},` +
			`{"create":{"_index":"a","_id":"","result":"created","status":201}}]}` + "\n"
	)
	for headers, encoded := range map[string]string{"": body, asGzip: gzipped(body), asZstd: zstdStream(body)} {
		d, _ := relayDoor(t, ingest.DoorSettings{}, Options{})
		w := ship(d, "PUT /a/_bulk", headers, encoded)
		if w.Body.String() != want || w.Header().Get("X-Elastic-Product") != "Elasticsearch" {
			t.Errorf("%q: %v %s", headers, w.Header(), w.Body)
		}
	}
}

func TestRelayStoresNoProbeAndNoEncodingThatASenderGivesUp(t *testing.T) {
	d, e := relayDoor(t, ingest.DoorSettings{}, Options{})
	for _, c := range []struct {
		request, headers string
		status           int
		text             string
	}{
		{"GET /", "", 200, `"number":"8.`},
		{"HEAD /v1/topics/t/relay", "", 200, ""},
		{"GET /_cluster/health", "", 200, "green"},
		{"GET /services/collector/health/1.0", "", 200, `"code":17`},
		{"GET /ping", "", 204, ""},
		{"GET /v1/topics/t/relay/health", "", 200, "pass"},
		{"GET /v1/topics/t/relay/ready", "", 200, "ready"},
		{"POST /api/v1/write?get_vm_proto_version=1", "", 400, "remote write"},
		{"POST /api/v1/write", asZstd + "X-VictoriaMetrics-Remote-Write-Version: 1", 415, "snappy"},
		{"POST /api/v1/write", asZstd + "Content-Type: application/x-protobuf;proto=io.prometheus.write.v2.Request", 415, "snappy"},
	} {
		w := ship(d, c.request, c.headers, "")
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.text) || len(e.Stored()) > 0 {
			t.Errorf("%s: %d %s", c.request, w.Code, w.Body)
		}
	}
}

func TestRelayTopicTakesOnlyThePathsOfOtherServers(t *testing.T) {
	d, e := relayDoor(t, ingest.DoorSettings{}, Options{})
	for _, request := range []string{
		"POST /v1/topics/t/mesages", "POST /v1/topic/t/messages", "POST /v1/topcs/t/messages", "POST /topics/t", "POST /V2/Topics/t/x", "POST /v1/messages",
		"POST /api/v1/topics/t/relay/write", "POST /v1/status", "POST /metrics", "POST /console/x", "GET /health", "GET /ready", "GET /query", "DELETE /a",
	} {
		w := ship(d, request, "", "x")
		if w.Code != http.StatusNotFound || len(e.Stored()) > 0 {
			t.Fatalf("%s: %d %s", request, w.Code, w.Body)
		}
	}
	for i, request := range []string{"POST /", "POST /v1/metrics", "PUT /metrics/job/a%2Fb?c=d", "POST /api/v2/logs"} {
		ship(d, request, "", "x")
		m := e.Stored()[i]
		if m.Topic != "lo%gs" || message.ParseProperties(m.Properties)[httpprops.RelayRequest] != request {
			t.Errorf("%s: stored %q in %s", request, m.Properties, m.Topic)
		}
	}
	d.o.Path.Apply(nil)
	if ship(d, "POST /", "", "x").Code != http.StatusNotFound {
		t.Error("a reload does not remove the topic")
	}
}

func TestShipperLogsInWithItsToken(t *testing.T) {
	for headers, want := range map[string]int{
		"Authorization: Splunk me:word": 200, "Authorization: Bearer me:word": 200, "DD-API-KEY: me:word": 200, "Authorization: ApiKey bWU6d29yZA==": 200,
		"": 401, "Authorization: Splunk word": 401, "DD-API-KEY: me:other": 403,
	} {
		d, e := relayDoor(t, ingest.DoorSettings{Users: map[string]ingest.User{"me": {Password: "word"}}}, Options{})
		w := ship(d, "POST /services/collector/event", headers, "x")
		if w.Code != want {
			t.Fatalf("%s: %d %s", headers, w.Code, w.Body)
		}
		if want == http.StatusOK && (w.Body.String() != `{"text":"Success","code":0}` || strings.Contains(string(e.Stored()[0].Properties), httpprops.RelayHeaders)) {
			t.Errorf("%s: %s, and stored %q", headers, w.Body, e.Stored()[0].Properties)
		}
	}
}

func TestUnlistedPathGets503AndIsReported(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, e := relayDoor(t, ingest.DoorSettings{}, Options{})
		problems := func() string { return fmt.Sprint(d.o.Path.Status()[0].Problems()) }
		w := ship(d, "POST /query?q=DROP+DATABASE+plant", "Content-Type: application/x-protobuf\nContent-Encoding: snappy", "")
		if w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") == "" || !strings.Contains(w.Body.String(), "relay_paths") {
			t.Errorf("got %d %v %s, want 503 with Retry-After and the key", w.Code, w.Header(), w.Body)
		}
		ship(d, "POST /write", "", "point")
		e.Expect(t, "point")
		if got := problems(); !strings.Contains(got, `POST "/query"`) || !strings.Contains(got, "relay_paths") || strings.Contains(got, "DROP") {
			t.Errorf("got %s, want the path and the key, without the query", got)
		}

		d.o.Path.Apply(ingest.Settings{Name: {RelayTopic: "t", RelayPaths: []string{"/query"}}})
		if got := problems(); got != "[]" || ship(d, "POST /query", "", "x").Code != http.StatusOK {
			t.Errorf("got %s, want a listed path to pass without a problem", got)
		}

		for i := range 100 {
			ship(d, fmt.Sprint("PUT /other", i), "", "x")
		}
		if got := len(d.o.Path.Status()[0].Problems()); got != 8 {
			t.Errorf("got %d problems, want 8", got)
		}
		time.Sleep(15 * time.Minute)
		if got := problems(); got != "[]" {
			t.Errorf("got %s, want the problems to end", got)
		}
	})
}

//go:build interop

package destinations

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

const (
	shipInterval    = 15 * time.Second
	backlogRequests = int(72 * time.Hour / shipInterval)
	// minRate is in relayed requests per second of round trips, so that the machine's speed does not count.
	minRate = 200
	// spareRoundTrips are for the first small batches, the connections, the cuts and their lookups.
	spareRoundTrips = 60
)

// drainCuts has each kind of cut, and loses two responses in succession.
var drainCuts = map[int64]cut{3: beforeResponse, 6: withinRequest, 9: beforeRequest, 12: beforeResponse, 13: beforeResponse}

func TestBacklogOfRemoteWrite(t *testing.T) {
	t.Parallel()
	b := spoolBacklog(t, "to-prometheus.yaml", "https://prometheus.example.com:9090", func(edgeURL string, n int, at time.Time) (*http.Request, error) {
		return remoteWrite(edgeURL+"/v1/topics/metrics/relay", sample{"reading", "plant7", n, at})
	})
	// A joined request keeps within the server's time window. So many round trips would take minutes over the usual link.
	b.maxRoundTrips, b.roundTrip, b.largeBody = int64(72*time.Hour/httpapi.MaxSpan)+spareRoundTrips, roundTrip/10, 400
	b.drainInto(t, "Prometheus", func(t *testing.T) database {
		r, address := newRecipe(t), harness.FreeAddr(t)
		r.startPrometheus(address, r.write("central.yml", r.block("central-prometheus.yml")), r.inline("--web.enable"))
		sendSample(t, "http://"+address, sample{"up", "plant8", 1, time.Now()}) // another site has stayed online, so the backlog is late
		return database{address, func() []string { return prometheusReadings(t, address) }}
	})
	b.drainInto(t, "VictoriaMetrics", func(t *testing.T) database {
		address := harness.FreeAddr(t)
		newRecipe(t).startVictoriaMetrics(address)
		return database{address, func() []string { return victoriaReadings(t, address) }}
	})
}

func TestBacklogOfLineProtocol(t *testing.T) {
	t.Parallel()
	b := spoolBacklog(t, "to-influxdb.yaml", "https://influxdb.example.com:8086", func(edgeURL string, n int, at time.Time) (*http.Request, error) {
		line := fmt.Sprintf("reading,site=plant7 value=%d %d", n, at.UnixNano())
		return http.NewRequest(http.MethodPost, edgeURL+"/v1/topics/influx/relay/write?db=plant", strings.NewReader(line))
	})
	b.drainInto(t, "InfluxDB", func(t *testing.T) database {
		_, db := startInfluxDB(t)
		return database{db.address, db.readings}
	})
}

// A backlog is the data directory of a stopped sidecar that holds three days of relayed requests.
type backlog struct {
	file, exampleURL string // the recipe, and its upstream
	data             string

	roundTrip     time.Duration // of the link
	largeBody     int64         // see slowLink
	maxRoundTrips int64
}

// A shipper returns the request that takes one reading to a sidecar.
type shipper func(edgeURL string, n int, at time.Time) (*http.Request, error)

// A database is a running destination.
type database struct {
	address  string
	readings func() []string
}

func spoolBacklog(t *testing.T, file, exampleURL string, ship shipper) backlog {
	t.Helper()
	r := newRecipe(t, exampleURL, "http://"+harness.FreeAddr(t))
	e := r.startEdge(file)
	var requests bytes.Buffer
	for n := range backlogRequests {
		req, err := ship(e.url, n, daysAgo.Add(time.Duration(n)*shipInterval))
		fixture.Must(t, err)
		fixture.Must(t, req.Write(&requests))
	}
	pipeline(t, r.input, requests.Bytes(), backlogRequests)
	e.Stop()
	return backlog{
		file: file, exampleURL: exampleURL, data: e.data, roundTrip: roundTrip, largeBody: largeBody,
		maxRoundTrips: int64(time.Duration(backlogRequests) * time.Second / minRate / roundTrip),
	}
}

// pipeline sends requests in order without waiting for each response, which is slow on a busy machine. All must succeed.
func pipeline(t *testing.T, address string, requests []byte, count int) {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	fixture.Must(t, err)
	defer func() { _ = conn.Close() }()
	go func() { _, _ = conn.Write(requests) }() // a failure shows as a missing response
	responses := bufio.NewReader(conn)
	for range count {
		fixture.Must(t, conn.SetReadDeadline(time.Now().Add(harness.Patience)))
		_, err := readResponse(http.ReadResponse(responses, &http.Request{URL: &url.URL{Host: address}}))
		fixture.Must(t, err)
	}
}

// drainInto drains a copy of the backlog into a new database, and another copy into one behind nginx.
func (b backlog) drainInto(t *testing.T, name string, start func(*testing.T) database) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		b.drain(t, start(t))
	})
	t.Run(name+" behind nginx", func(t *testing.T) {
		t.Parallel()
		db := start(t)
		db.address = startNginx(t, db.address)
		b.drain(t, db)
	})
}

func (b backlog) drain(t *testing.T, db database) {
	link, data := &slowLink{server: db.address, roundTrip: b.roundTrip, largeBody: b.largeBody, cuts: drainCuts}, t.TempDir()
	fixture.Must(t, os.CopyFS(data, os.DirFS(b.data)))
	began := time.Now()
	e := newRecipe(t, b.exampleURL, "http://"+link.start(t)).startEdgeIn(data, b.file)

	for left := backlogRequests; left > 0; { // each step has its own time limit
		s := e.awaitStatus(func(s status) bool { return s.Backlog+s.Unsorted < left })
		left = s.Backlog + s.Unsorted
		if link.roundTrips() > b.maxRoundTrips {
			t.Fatalf("%d requests are left after %d round trips, want none after %d", left, link.roundTrips(), b.maxRoundTrips)
		}
	}
	took := time.Since(began).Seconds()
	t.Logf("%d relayed requests took %d requests on %d connections and %.1f s: %.0f a second",
		backlogRequests, link.requests.Load(), link.connections.Load(), took, float64(backlogRequests)/took)
	for number := range link.cuts {
		if number >= link.largeRequests.Load() {
			t.Errorf("no request has followed the cut of large request %d", number)
		}
	}
	e.awaitStatus(status.delivered)
	awaitReadings(t, backlogRequests, db.readings)
}

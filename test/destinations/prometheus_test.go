//go:build interop

package destinations

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestPrometheus(t *testing.T) {
	t.Parallel()
	address := harness.FreeAddr(t)
	r := newRecipe(t, "https://prometheus.example.com:9090", "http://"+address)
	central := r.startPrometheus(address, r.write("central.yml", r.block("central-prometheus.yml")), r.inline("--web.enable"))
	e := r.startEdge("to-prometheus.yaml")
	count := e.outage(central, 100, r.startScraper().send)

	// A sample beyond the window must not hold up one within it.
	e.writeSample(-1, daysAgo.AddDate(0, -1, 0))
	e.writeSample(count, daysAgo)
	e.awaitStatus(status.oneDeadLetter)
	awaitReadings(t, count+1, func() []string { return prometheusReadings(t, address) })
}

func TestPrometheusTakesOldSamplesOnceItHasAWindow(t *testing.T) {
	t.Parallel()
	address := harness.FreeAddr(t)
	r := newRecipe(t, "https://prometheus.example.com:9090", "http://"+address)
	central := r.startPrometheus(address, r.write("central.yml", ""), r.inline("--web.enable"))
	e := r.startEdge("to-prometheus.yaml")
	e.writeSample(0, time.Now())
	e.writeSample(1, daysAgo)
	e.writeSample(2, time.Now())
	e.awaitStatus(status.oneDeadLetter)

	central.Stop()
	r.write("central.yml", r.block("central-prometheus.yml"))
	central.Start()
	run(t, harness.Binary(), "dlq", "replay", "--all", "--data", e.data)
	e.awaitStatus(status.delivered)
	awaitReadings(t, 3, func() []string { return prometheusReadings(t, address) })
}

func (r *recipe) startPrometheus(address, config string, flags ...string) *server {
	r.t.Helper()
	command := []string{"prometheus", "--config.file=" + config, "--web.listen-address=" + address, "--storage.tsdb.path=" + r.t.TempDir()}
	return startServer(r.t, responds("http://"+address+"/-/ready"), append(command, flags...)...)
}

func prometheusReadings(t *testing.T, address string) (readings []string) {
	t.Helper()
	var response struct {
		Data struct {
			Result []struct{ Values [][2]json.Number }
		}
	}
	fixture.Must(t, json.Unmarshal(get(t, "http://"+address+"/api/v1/query?query=reading[7d]"), &response))
	for _, series := range response.Data.Result {
		for _, sample := range series.Values {
			readings = append(readings, sample[1].String())
		}
	}
	return readings
}

// A scraper is the edge's Prometheus with one target.
type scraper struct {
	t       *testing.T
	address string
	page    atomic.Pointer[string] // the target's metrics
}

func (r *recipe) startScraper() *scraper {
	s := &scraper{t: r.t, address: harness.FreeAddr(r.t)}
	s.page.Store(new(""))
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprint(w, *s.page.Load())
	}))
	r.t.Cleanup(target.Close)
	job := fmt.Sprintf("scrape_configs: [{job_name: test, scrape_interval: 1s, static_configs: [{targets: [%q]}]}]", target.Listener.Addr())
	r.startPrometheus(s.address, r.write("edge.yml", r.block("edge-prometheus.yml")+job))
	s.awaitSent() // remote write skips the samples from before its start
	return s
}

// send offers readings until they are scraped. Their timestamp is fixed, so a second scrape adds no sample.
func (s *scraper) send(from, to int) {
	var page strings.Builder
	for n := from; n < to; n++ {
		fmt.Fprintf(&page, "reading{n=\"%d\"} %d %d\n", n, n, time.Now().UnixMilli())
	}
	s.page.Store(new(page.String()))
	awaitReadings(s.t, to, func() []string { return prometheusReadings(s.t, s.address) })
	s.page.Store(new(""))
	s.awaitSent()
}

var highestSent = regexp.MustCompile(`prometheus_remote_storage_queue_highest_sent_timestamp_seconds\{.*\} (\S+)`)

// awaitSent waits until remote write has sent a scrape that began after the call.
func (s *scraper) awaitSent() {
	s.t.Helper()
	now := time.Now().Unix()
	await(s.t, func() error {
		found := highestSent.FindSubmatch(get(s.t, "http://"+s.address+"/metrics"))
		if found == nil {
			return fmt.Errorf("no metric matches %s", highestSent)
		}
		sent, err := strconv.ParseFloat(string(found[1]), 64)
		if err == nil && int64(sent) <= now {
			return fmt.Errorf("remote write has sent samples up to %.0f, want after %d", sent, now)
		}
		return err
	})
}

// writeSample sends one reading by remote write. Prometheus itself sends no sample that is older than its process.
func (e *edge) writeSample(n int, at time.Time) {
	e.t.Helper()
	sendSample(e.t, e.url+"/v1/topics/metrics/relay", sample{"reading", strconv.Itoa(n), n, at})
}

type sample struct {
	metric, site string
	value        int
	at           time.Time
}

func sendSample(t *testing.T, url string, s sample) {
	t.Helper()
	req, err := remoteWrite(url, s)
	fixture.Must(t, err)
	_, err = readResponse(web.Do(req))
	fixture.Must(t, err)
}

// remoteWrite returns a request of remote write 1.0 for the server or relay at url.
func remoteWrite(url string, s sample) (*http.Request, error) {
	req, err := http.NewRequest(http.MethodPost, url+"/api/v1/write", bytes.NewReader(snappy.Encode(nil, s.encode())))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/x-protobuf")
	req.Header.Set("Content-Encoding", "snappy")
	return req, nil
}

// encode returns the sample as a series of a write request. It repeats the label "site" for each of moreSites.
func (s sample) encode(moreSites ...string) []byte {
	field := func(number protowire.Number, parts ...[]byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), bytes.Join(parts, nil))
	}
	label := func(name, value string) []byte { return field(1, field(1, []byte(name)), field(2, []byte(value))) }
	value := protowire.AppendFixed64(protowire.AppendTag(nil, 1, protowire.Fixed64Type), math.Float64bits(float64(s.value)))
	timestamp := protowire.AppendVarint(protowire.AppendTag(nil, 2, protowire.VarintType), uint64(s.at.UnixMilli()))
	labels := append(label("__name__", s.metric), label("site", s.site)...)
	for _, site := range moreSites {
		labels = append(labels, label("site", site)...)
	}
	return field(1, labels, field(2, value, timestamp))
}

//go:build interop

package destinations

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/sluicemq/sluice/test/harness"
)

// This file has TestParity's traffic for Prometheus 3, and a simulation of its receivers of remote write 2.0 and OTLP.

var prometheus3 = flag.String("prometheus3", "", "a binary of Prometheus 3 that TestParity runs in place of its simulation")

// lateWindow is the out_of_order_time_window. Within an hour of its newest sample, the server also takes those that are in order.
const lateWindow = 30 * time.Minute

func startPrometheus3(simulated modelHandler) func(*testing.T) database {
	if *prometheus3 == "" {
		return startModel(simulated)
	}
	return func(t *testing.T) database {
		address := harness.FreeAddr(t)
		config := newRecipe(t).write("central.yml", "storage: {tsdb: {out_of_order_time_window: 30m}}")
		startServer(t, responds("http://"+address+"/-/ready"), *prometheus3, "--config.file="+config, "--web.listen-address="+address,
			"--storage.tsdb.path="+t.TempDir(), "--web.enable-remote-write-receiver", "--web.enable-otlp-receiver")
		return database{address, func() []string { return prometheusReadings(t, address) }}
	}
}

// samplesOf returns those of a request. A bad one is two hours late.
func samplesOf(rng *rand.Rand, n int, bad bool) (samples []sample) {
	for i := range 2 + rng.IntN(3) {
		samples = append(samples, sample{"reading", fmt.Sprint("plant", i), 10*n + i, recordTime(n)})
	}
	if bad {
		samples = append(samples, sample{"reading", badName(n), -1, recordTime(n).Add(-2 * time.Hour)})
	}
	return samples
}

// isTooOld reports whether the simulated server refuses a sample.
func (m *model) isTooOld(s sample) bool {
	newest := m.newest[""]
	inOrder := !s.at.Before(m.newest[s.site]) && !s.at.Before(newest.Add(-time.Hour))
	return !inOrder && s.at.Before(newest.Add(-lateWindow))
}

func (m *model) storeSamples(samples []sample) {
	for _, s := range samples {
		m.keyed[fmt.Sprint(s.site, " ", s.at.UnixMilli())] = strconv.Itoa(s.value)
		for _, series := range [...]string{"", s.site} {
			if s.at.After(m.newest[series]) {
				m.newest[series] = s.at
			}
		}
	}
}

const symbolField, seriesField, labelsField, sampleField, exemplarField = 4, 5, 1, 2, 4

func protobufField(number protowire.Number, parts ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), bytes.Join(parts, nil))
}

// protobufValues returns the encoded values of a field, without the length of those that have one.
func protobufValues(data []byte, wanted protowire.Number) (values [][]byte) {
	for len(data) > 0 {
		number, kind, size := protowire.ConsumeField(data)
		value := data[protowire.SizeTag(number):size]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if number == wanted {
			values = append(values, value)
		}
		data = data[size:]
	}
	return values
}

// writeVersion2 returns a request as Prometheus sends it with send_exemplars, which puts each into a series without samples.
func writeVersion2(rng *rand.Rand, n int, bad bool) write {
	w := write{path: "/api/v1/write", header: map[string]string{
		"Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request", "Content-Encoding": "snappy",
	}}
	if bad {
		w.bad = badName(n)
	}
	symbols := []string{"", "__name__", "reading", "site"}
	var series []byte
	for i, s := range samplesOf(rng, n, bad) {
		labels := protobufField(labelsField, []byte{1, 2, 3, byte(len(symbols))})
		symbols = append(symbols, s.site)
		numbers := func(valueField protowire.Number) []byte {
			value := protowire.AppendFixed64(protowire.AppendTag(nil, valueField, protowire.Fixed64Type), math.Float64bits(float64(s.value)))
			return protowire.AppendVarint(protowire.AppendTag(value, valueField+1, protowire.VarintType), uint64(s.at.UnixMilli()))
		}
		series = append(series, protobufField(seriesField, labels, protobufField(sampleField, numbers(1)))...)
		if i == 0 {
			series = append(series, protobufField(seriesField, labels, protobufField(exemplarField, numbers(2)))...)
		}
	}
	for _, symbol := range symbols {
		w.body = append(w.body, protobufField(symbolField, []byte(symbol))...)
	}
	w.body = snappy.Encode(nil, append(w.body, series...))
	return w
}

// receiveVersion2 stores and counts the good samples, also if it responds with 400.
func (m *model) receiveVersion2(w http.ResponseWriter, _ *http.Request, body []byte) error {
	body, err := snappy.Decode(nil, body)
	if err != nil {
		return err
	}
	symbols := protobufValues(body, symbolField)
	var good []sample
	var failures []string
	for _, series := range protobufValues(body, seriesField) {
		site, _ := protowire.ConsumeVarint(protobufValues(series, labelsField)[0][3:])
		samples := protobufValues(series, sampleField)
		if samples == nil {
			failures = append(failures, "TimeSeries must contain at least one sample or histogram")
		}
		for _, encoded := range samples {
			bits, _ := protowire.ConsumeFixed64(protobufValues(encoded, 1)[0])
			millis, _ := protowire.ConsumeVarint(protobufValues(encoded, 2)[0])
			s := sample{site: string(symbols[site]), value: int(math.Float64frombits(bits)), at: time.UnixMilli(int64(millis))}
			if m.isTooOld(s) {
				failures = append(failures, "too old sample")
			} else {
				good = append(good, s)
			}
		}
	}
	m.storeSamples(good)
	w.Header().Set("X-Prometheus-Remote-Write-Samples-Written", strconv.Itoa(len(good)))
	if failures != nil {
		http.Error(w, strings.Join(failures, "\n"), http.StatusBadRequest)
	}
	return nil
}

func exportMetrics(rng *rand.Rand, n int, bad bool) write {
	const point = `{"attributes":[{"key":"site","value":{"stringValue":%q}}],"asDouble":%d,"timeUnixNano":"%d"}`
	w := write{path: "/api/v1/otlp/v1/metrics", header: map[string]string{"Content-Type": "application/json"}}
	if bad {
		w.bad = badName(n)
	}
	var points []string
	for _, s := range samplesOf(rng, n, bad) {
		points = append(points, fmt.Sprintf(point, s.site, s.value, s.at.UnixNano()))
	}
	w.body = fmt.Appendf(nil, `{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"reading","gauge":{"dataPoints":[%s]}}]}]}]}`, strings.Join(points, ","))
	return w
}

// A dataPoint is one of a gauge in OTLP's JSON.
type dataPoint struct {
	Attributes   []struct{ Value struct{ StringValue string } }
	AsDouble     float64
	TimeUnixNano int64 `json:",string"`
}

// receiveMetrics stores nothing of an export that has a bad point.
func (m *model) receiveMetrics(w http.ResponseWriter, _ *http.Request, body []byte) error {
	var export struct {
		ResourceMetrics []struct {
			ScopeMetrics [1]struct {
				Metrics [1]struct {
					Gauge struct{ DataPoints []dataPoint }
				}
			}
		}
	}
	if err := json.Unmarshal(body, &export); err != nil {
		return err
	}
	var samples []sample
	for _, resource := range export.ResourceMetrics {
		for _, p := range resource.ScopeMetrics[0].Metrics[0].Gauge.DataPoints {
			s := sample{site: p.Attributes[0].Value.StringValue, value: int(p.AsDouble), at: time.Unix(0, p.TimeUnixNano)}
			if m.isTooOld(s) {
				http.Error(w, "too old sample", http.StatusBadRequest)
				return nil
			}
			samples = append(samples, s)
		}
	}
	m.storeSamples(samples)
	return nil
}

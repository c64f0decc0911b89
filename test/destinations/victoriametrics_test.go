//go:build interop

package destinations

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestVictoriaMetrics(t *testing.T) {
	t.Parallel()
	address := harness.FreeAddr(t)
	r := newRecipe(t, "https://victoria.example.com:8428", "http://"+address)
	central := r.startVictoriaMetrics(address)
	e := r.startEdge("to-victoriametrics.yaml")
	example := r.inline(`{"metric"`)
	count := e.outage(central, 1000, e.producer("readings", func(n int) string {
		return strings.NewReplacer("21.5", strconv.Itoa(n), "1798774318000", fmt.Sprint(daysAgo.UnixMilli()+int64(n)*1000)).Replace(example)
	}))
	awaitReadings(t, count, func() []string { return victoriaReadings(t, address) })
}

func TestRemoteWriteToVictoriaMetrics(t *testing.T) {
	t.Parallel()
	address := harness.FreeAddr(t)
	r := newRecipe(t, "https://prometheus.example.com:9090", "http://"+address)
	central := r.startVictoriaMetrics(address)
	e := r.startEdge("to-prometheus.yaml")
	count := e.outage(central, 100, r.startScraper().send)
	awaitReadings(t, count, func() []string { return victoriaReadings(t, address) })
}

func (r *recipe) startVictoriaMetrics(address string) *server {
	r.t.Helper()
	return startServer(r.t, responds("http://"+address+"/health"), "victoria-metrics", "-httpListenAddr="+address,
		"-storageDataPath="+r.t.TempDir(), "-memory.allowedBytes=128MiB", r.inline("-retentionPeriod"), r.inline("-dedup"))
}

func victoriaReadings(t *testing.T, address string) (readings []string) {
	t.Helper()
	get(t, "http://"+address+"/internal/force_flush")
	for line := range bytes.Lines(get(t, "http://"+address+"/api/v1/export?match[]=reading")) {
		var series struct{ Values []json.Number }
		fixture.Must(t, json.Unmarshal(line, &series))
		for _, value := range series.Values {
			readings = append(readings, value.String())
		}
	}
	return readings
}

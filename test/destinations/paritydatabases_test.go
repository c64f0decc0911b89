//go:build interop

package destinations

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"

	"github.com/sluicemq/sluice/test/harness"
)

// This file has TestParity's real servers and their traffic. Each value is written once, so it identifies its record.

const (
	// recordInterval is the time between the records of two requests to a server with a time window.
	recordInterval = 90 * time.Second
	sampleRequests = liveRequests + int(12*time.Hour/recordInterval)
)

func recordTime(n int) time.Time { return daysAgo.Add(time.Duration(n) * recordInterval) }

func startPrometheusWithShortWindow(t *testing.T) database {
	r, address := newRecipe(t), harness.FreeAddr(t)
	r.startPrometheus(address, r.write("central.yml", "storage: {tsdb: {out_of_order_time_window: 30m}}"), r.inline("--web.enable"))
	return database{address, func() []string { return prometheusReadings(t, address) }}
}

func startVictoriaDatabase(t *testing.T) database {
	address := harness.FreeAddr(t)
	newRecipe(t).startVictoriaMetrics(address)
	return database{address, func() []string { return victoriaReadings(t, address) }}
}

// sampleWrites returns requests of remote write, of which one has a series with a duplicate label. Prometheus rejects that
// whole request with 500, and VictoriaMetrics accepts it.
func sampleWrites(rejected bool) generator {
	return func(rng *rand.Rand, n int, _ bool) write {
		w := write{path: "/api/v1/write", header: map[string]string{"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}}
		var series []byte
		var values []string
		for i := range 2 + rng.IntN(3) {
			series = append(series, sample{"reading", fmt.Sprint("plant", i), 10*n + i, recordTime(n)}.encode()...)
			values = append(values, strconv.Itoa(10*n+i))
		}
		if n == sampleRequests*2/3 && *badRecords {
			series = append(series, sample{"reading", "plant7", -1, recordTime(n)}.encode(badName(n))...)
			if rejected {
				w.bad, w.collateral = badName(n), values
			}
		}
		w.body = snappy.Encode(nil, series)
		return w
	}
}

func startInfluxDatabase(t *testing.T) database {
	_, db := startInfluxDB(t)
	return database{db.address, db.readings}
}

// lineWrite returns new points, and one that seven successive requests overwrite. A bad point has a string in a field of numbers.
func lineWrite(rng *rand.Rand, n int, bad bool) write {
	w := write{path: "/write?db=plant&precision=s"}
	midnight := daysAgo.Truncate(24 * time.Hour).Unix() // a field has a type only within its shard, which spans a day
	w.body = fmt.Appendf(nil, "reading,site=overwritten value=%d %d\n", 10*n+9, midnight+int64(n/7))
	if bad {
		w.bad = badName(n)
		w.body = fmt.Appendf(w.body, "reading,site=plant7 value=%q %d\n", w.bad, midnight+int64(n))
	}
	for i := range 2 + rng.IntN(3) {
		w.body = fmt.Appendf(w.body, "reading,site=plant%d value=%d %d\n", i, 10*n+i, midnight+int64(n))
	}
	return w
}

// untimedLineWrite returns points without a timestamp, always of the same series. A bad point has a string in a field of numbers.
func untimedLineWrite(rng *rand.Rand, n int, bad bool) write {
	w := write{path: "/write?db=plant&precision=u"}
	for i := range 2 + rng.IntN(3) {
		w.body = fmt.Appendf(w.body, "reading,site=plant%d value=%d\n", i, 10*n+i)
	}
	if bad {
		w.bad = badName(n)
		w.body = fmt.Appendf(w.body, "reading,site=plant7 value=%q\n", w.bad)
	}
	return w
}

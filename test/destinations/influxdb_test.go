//go:build interop

package destinations

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

func TestInfluxDBClient(t *testing.T) {
	t.Parallel()
	r, central := startInfluxDB(t)
	count := r.startEdge("to-influxdb.yaml").outage(central, 25, func(from, to int) {
		run(t, python, "-c", r.block("record.py")+fmt.Sprintf("for n in range(%d, %d): record(n, %d + n)", from, to, daysAgo.UnixNano()))
	})
	awaitReadings(t, count, central.readings)
}

func TestInfluxDBLines(t *testing.T) {
	t.Parallel()
	r, central := startInfluxDB(t)
	e := r.startEdge("lines-to-influxdb.yaml")
	example := r.inline("reading,")
	line := func(n int) string {
		return strings.NewReplacer("21.5", strconv.Itoa(n), "1798774318000000000", fmt.Sprint(daysAgo.UnixNano()+int64(n))).Replace(example)
	}
	count := e.outage(central, 1000, e.producer("readings", line))
	awaitReadings(t, count, central.readings)

	const beyondRetention = "reading,site=plant7 value=-1 1000000000"
	e.post("readings", line(count), beyondRetention, line(count+1))
	e.awaitStatus(status.oneDeadLetter)
	awaitReadings(t, count+2, central.readings)
}

// Debian's build and InfluxData's have different keys for usage reporting.
const influxConfig = `
reporting-enabled = false
reporting-disabled = true
bind-address = "%[1]s"
[meta]
dir = "%[3]s/meta"
[data]
dir = "%[3]s/data"
wal-dir = "%[3]s/wal"
[coordinator]
write-timeout = "1m"
[monitor]
store-enabled = false
[http]
bind-address = "%[2]s"
auth-enabled = true
`

type influxDB struct {
	*server
	address string
}

func startInfluxDB(t *testing.T) (*recipe, *influxDB) {
	t.Helper()
	address := harness.FreeAddr(t)
	r := newRecipe(t, "https://influxdb.example.com:8086", "http://"+address)
	config := r.write("influxdb.conf", fmt.Sprintf(influxConfig, harness.FreeAddr(t), address, r.dir))
	db := &influxDB{startServer(t, responds("http://"+address+"/ping"), "influxd", "-config", config), address}
	db.execute("CREATE USER plant7 WITH PASSWORD '" + secret + "' WITH ALL PRIVILEGES")
	db.execute("CREATE DATABASE plant WITH DURATION 90d")
	return r, db
}

func (db *influxDB) execute(statement string) string {
	db.t.Helper()
	return run(db.t, "influx", "-host", "127.0.0.1", "-port", port(db.address), "-username", "plant7", "-password", secret,
		"-database", "plant", "-format", "csv", "-execute", statement)
}

func (db *influxDB) readings() (readings []string) {
	for row := range strings.FieldsSeq(db.execute("SELECT value FROM reading")) {
		if columns := strings.Split(row, ","); columns[0] == "reading" {
			readings = append(readings, columns[2])
		}
	}
	return readings
}

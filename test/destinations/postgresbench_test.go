//go:build interop

package destinations

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/postgres"
)

// BenchmarkPostgresBacklog times a sidecar from its start until its backlog is in the table, and then COPY of the same
// rows into the emptied table.
func BenchmarkPostgresBacklog(b *testing.B) {
	for _, queues := range []int{1, 4} {
		b.Run(fmt.Sprint("queues=", queues), func(b *testing.B) {
			const rows = 500_000
			db := postgres.Start(b, "max_wal_size=2GB")
			var forwarding, copying time.Duration
			for b.Loop() {
				forwarding += loadBacklog(b, db, rows, queues)
				copying += copyAgain(b, db, rows)
			}
			b.ReportMetric(float64(b.N*rows)/forwarding.Seconds(), "rows/s")
			b.ReportMetric(float64(b.N*rows)/copying.Seconds(), "copy-rows/s")
			b.ReportMetric(copying.Seconds()/forwarding.Seconds(), "of-copy")
		})
	}
}

func loadBacklog(b *testing.B, db *postgres.Server, rows, queues int) time.Duration {
	b.Helper()
	db.SQL(`DROP TABLE IF EXISTS readings, sluice_cursors`)
	db.Stop()
	input := harness.FreeAddrTB(b)
	config := harness.WriteConfigTB(b, "edge", `{roles: [sidecar], data: %q, sidecar: {default_queues: %d,
  inputs: {http: {listen: %q}, rocketmq: {listen: %q}}, upstreams: {db: {url: %q, table: readings}}}}`, b.TempDir(), queues, input, harness.FreeAddrTB(b), db.URL())
	sidecar := harness.LaunchTB(b, "sidecar", config)
	sidecar.Ready(func(context.Context) error { return responds("http://" + input + "/readyz")() })
	for n := 0; n < rows; {
		var lines bytes.Buffer
		for end := n + 5000; n < end; n++ {
			fmt.Fprintf(&lines, `{"n":%d,"sensor":"freezer-%d","celsius":%.1f,"humidity":%d,"door":"closed","battery":0.93}`+"\n", n, n%50, float64(n%300)/10, n%100)
		}
		_, err := readResponse(web.Post("http://"+input+"/v1/topics/readings/messages?split=lines", "text/plain", &lines))
		fixture.Must(b, err)
	}
	sidecar.Stop()
	db.Start()

	conn, began := db.Connect(), time.Now()
	defer func() { _ = conn.Close(b.Context()) }()
	sidecar = harness.LaunchTB(b, "sidecar", config)
	defer sidecar.Stop()
	fixture.Eventually(b, func() error {
		results, err := conn.Exec(b.Context(), fmt.Sprint(`SELECT 1 FROM sluice_cursors HAVING sum(next) = `, rows)).ReadAll()
		if err != nil || len(results[0].Rows) == 0 {
			return fmt.Errorf("the backlog has not arrived: %w", err)
		}
		return nil
	})
	return time.Since(began)
}

func copyAgain(b *testing.B, db *postgres.Server, rows int) time.Duration {
	b.Helper()
	conn := db.Connect()
	defer func() { _ = conn.Close(b.Context()) }()
	var dump strings.Builder
	tag, err := conn.CopyTo(b.Context(), &dump, `COPY readings TO STDOUT`)
	if err != nil || tag.RowsAffected() != int64(rows) {
		b.Fatalf("%s: %v", tag, err)
	}
	db.SQL(`TRUNCATE readings`)
	db.SQL(`CHECKPOINT`)
	began := time.Now()
	_, err = conn.CopyFrom(b.Context(), strings.NewReader(dump.String()), `COPY readings FROM STDIN`)
	fixture.Must(b, err)
	return time.Since(began)
}

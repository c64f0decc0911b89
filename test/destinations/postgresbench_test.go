//go:build interop

package destinations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness/postgres"
)

// BenchmarkPostgresBacklog times a core from the database's return until its backlog is in the table, and then COPY of the
// same rows into the emptied table.
func BenchmarkPostgresBacklog(b *testing.B) {
	for _, keys := range []int{1, 16} {
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			const rows = 500_000
			db := postgres.Start(b, "max_wal_size=2GB")
			var forwarding, copying time.Duration
			for b.Loop() {
				forwarding += loadBacklog(b, db, rows, keys)
				copying += copyAgain(b, db, rows)
			}
			b.ReportMetric(float64(b.N*rows)/forwarding.Seconds(), "rows/s")
			b.ReportMetric(float64(b.N*rows)/copying.Seconds(), "copy-rows/s")
			b.ReportMetric(copying.Seconds()/forwarding.Seconds(), "of-copy")
		})
	}
}

func loadBacklog(b *testing.B, db *postgres.Server, rows, keys int) time.Duration {
	b.Helper()
	db.SQL(`DROP TABLE IF EXISTS readings, sluice_cursors`)
	db.Stop()
	c := startCore(b, fmt.Sprintf(`upstreams: {db: {url: %q, table: readings, backoff: {min: 10ms, max: 10ms}}}`, db.URL()))
	defer c.Stop()
	s := c.startShop("shop-1")
	for key := range keys {
		s.send("readings", fmt.Sprint("freezer-", key), key*rows/keys, (key+1)*rows/keys, func(n int) string {
			return fmt.Sprintf(`{"n":%d,"sensor":"freezer-%d","celsius":%.1f,"humidity":%d,"door":"closed","battery":0.93}`, n, n%50, float64(n%300)/10, n%100)
		})
	}
	s.Stop()
	db.Start()

	conn, began := db.Connect(), time.Now()
	defer func() { _ = conn.Close(b.Context()) }()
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
	const columns = `readings (time, origin, topic, ordering_key, id, body, raw_body, properties)`
	var dump strings.Builder
	tag, err := conn.CopyTo(b.Context(), &dump, `COPY `+columns+` TO STDOUT`)
	if err != nil || tag.RowsAffected() != int64(rows) {
		b.Fatalf("%s: %v", tag, err)
	}
	db.SQL(`TRUNCATE readings`)
	db.SQL(`CHECKPOINT`)
	began := time.Now()
	_, err = conn.CopyFrom(b.Context(), strings.NewReader(dump.String()), `COPY `+columns+` FROM STDIN`)
	fixture.Must(b, err)
	return time.Since(began)
}

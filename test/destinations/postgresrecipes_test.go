//go:build interop

package destinations

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness/postgres"
)

// withStatement returns the keys of a core that stores all topics with a statement.
func withStatement(db *postgres.Server, statement string) string {
	return fmt.Sprintf(`upstreams: {db: {url: %q, statement: %q}}`, db.URL(), statement)
}

func TestPostgresRecentRows(t *testing.T) {
	t.Parallel()
	r, db := newRecipe(t), postgres.Start(t)
	c := startCore(t, `upstreams: {db: `+tableAt(db, "readings")+`}`)
	c.startShop("shop-1").send("readings", "fridge", 0, 5000, jsonReading)
	c.awaitDrained()
	for i, row := range db.SQL(r.sql("recent.sql")) {
		if !strings.Contains(row, fmt.Sprintf(`"n": %d,`, 4999-i)) {
			t.Errorf("row %d is %s", i, row)
		}
	}
	if plan := strings.Join(db.SQL(`ANALYZE; EXPLAIN `+r.sql("recent.sql")), "\n"); strings.Contains(plan, "Sort") || !strings.Contains(plan, "Index Scan") {
		t.Error(plan)
	}
}

func TestPostgresFreshness(t *testing.T) {
	t.Parallel()
	r, db := newRecipe(t), postgres.Start(t)
	db.SQL(`CREATE USER plant7;` + r.sql("tables.sql") + `INSERT INTO readings (time, origin, topic, id)
		SELECT now() - shop * interval '1 day' - n * interval '1 s', 'shop-' || shop, '', '' FROM generate_series(1, 3) shop, generate_series(0, 9999) n`)
	query := strings.TrimSuffix(strings.TrimSpace(r.sql("freshness.sql")), ";")
	requireRows(t, db, `SELECT origin, date_trunc('hour', age) FROM (`+query+`) q`, "shop-3|3 days", "shop-2|2 days", "shop-1|1 day")
	if plan := strings.Join(db.SQL(`ANALYZE; EXPLAIN `+query), "\n"); strings.Count(plan, "Index Only Scan Backward") != 2 {
		t.Error(plan)
	}
}

func TestPostgresLatestValues(t *testing.T) {
	t.Parallel()
	r, db := newRecipe(t), postgres.Start(t)
	db.SQL(r.sql("latest-table.sql"))
	db.SQL(`INSERT INTO latest VALUES ('shop-1', 'oven', now() + interval '1 year', '{}')`)
	c := startCore(t, withStatement(db, r.sql("latest.sql")))
	s := c.startShop("shop-1")
	for i, key := range []string{"", "fridge", "oven"} {
		s.send("readings", key, 1000*i, 1000*(i+1), jsonReading)
	}
	c.awaitDrained()
	db.SQL(`PREPARE late AS ` + r.sql("latest.sql") + `; EXECUTE late('[{"time": "2020-01-01", "origin": "shop-1", "ordering_key": "fridge"}]')`)
	requireRows(t, db, `SELECT device, body->>'n' FROM latest WHERE device <> '' ORDER BY 1`, "fridge|1999", "oven|2999")
	if got := c.forwarding(); len(got.Health) > 0 {
		t.Errorf("%+v", got)
	}
}

func TestPostgresPartitions(t *testing.T) {
	t.Parallel()
	r, db := postgresRecipe(t, false)
	db.SQL(`GRANT CREATE ON SCHEMA public TO plant7; SET ROLE plant7;` + r.sql("partitions.sql"))
	e := r.startEdge("to-postgres.yaml")
	e.producer("readings", jsonReading)(0, 100)
	e.drain()
	requireRows(t, db, `SELECT count(seq), (SELECT count(*) FROM readings_other) FROM readings`, "100|0")

	// The procedure has not run for a long time, so the rows have no partition, and an old one is left.
	db.SQL(`SET ROLE plant7; DO $$ DECLARE part text; BEGIN
			FOR part IN SELECT tablename FROM pg_tables WHERE tablename ~ '^readings_\d' LOOP EXECUTE 'DROP TABLE ' || part; END LOOP; END $$;
		CREATE TABLE readings_20200101 PARTITION OF readings FOR VALUES FROM ('2020-01-01') TO ('2020-01-02');
		INSERT INTO readings VALUES ('2020-01-01 12:00', 'expired', '', '', ''), ('1970-01-01', 'wrong clock', '', '', '')`)
	e.producer("readings", jsonReading)(0, 100)
	e.drain()
	db.SQL(`SET ROLE plant7; CALL rotate_readings('90 days')`)
	requireRows(t, db, `SELECT count(*) FROM readings`, "101")
	requireRows(t, db, `SELECT origin FROM readings_other WHERE time < now() - interval '1 day' OR time >= current_date`, "wrong clock")
}

func TestPostgresHarmlessRepeats(t *testing.T) {
	t.Parallel()
	r, db := newRecipe(t), postgres.Start(t)
	c := startCore(t, `upstreams: {db: `+tableAt(db, "readings")+`}`)
	s := c.startShop("shop-1")
	s.send("readings", "", 0, 100, jsonReading)
	s.send("readings", "", 0, 2, func(n int) string { return fmt.Sprint("text ", n) })
	c.awaitDrained()
	db.SQL(`INSERT INTO readings SELECT * FROM readings`)
	requireRows(t, db, `SELECT count(*) FROM readings`, "204")
	db.SQL(r.sql("unique.sql"))
	c.reload(withStatement(db, r.sql("once.sql")))
	s.send("readings", "", 100, 110, jsonReading)
	c.awaitDrained()
	c.command("upstream", "replay", "db", "--since", "1h")
	c.awaitDrained()
	requireRows(t, db, `SELECT count(*), count(DISTINCT id) FROM readings`, "112|112")
	const device = `{"time": "2020-01-01", "origin": "a", "topic": "b", "id": "17", "body": null, "ordering_key": `
	db.SQL(`PREPARE once AS ` + r.sql("once.sql") + `; EXECUTE once('[` + device + `"fridge"}, ` + device + `"oven"}]');` + r.sql("unique.sql"))
	requireRows(t, db, `SELECT ordering_key, body FROM readings WHERE id = '17' ORDER BY 1`, "fridge|null", "oven|null")
	if got := c.forwarding(); len(got.Health) > 0 {
		t.Errorf("%+v", got)
	}
}

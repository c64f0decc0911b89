//go:build interop

package destinations

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/postgres"
)

func jsonReading(n int) string { return fmt.Sprintf(`{"n": %d, "celsius": 21.5}`, n) }

// postgresRecipe returns the pages with a server, or with the pooler in front of it. Its user plant7 has no rights yet.
func postgresRecipe(t *testing.T, pooled bool) (*recipe, *postgres.Server) {
	t.Helper()
	db := postgres.Start(t)
	db.SQL(`CREATE USER plant7 PASSWORD '` + secret + `'`)
	address := db.Address
	if pooled {
		address = db.StartPgBouncer("plant7", secret)
	}
	return newRecipe(t, "db.example.com/plant", address+"/postgres", "/etc/sluice/ca.pem", db.CA), db
}

func (s status) offlineFor(cause string) bool {
	return slices.ContainsFunc(s.Health, func(p problem) bool { return p.Code == "upstream-offline" && strings.Contains(p.Cause, cause) })
}

func TestPostgres(t *testing.T) {
	t.Parallel()
	for name, pooled := range map[string]bool{"direct": false, "pgbouncer": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, db := postgresRecipe(t, pooled)
			if pooled {
				db.SQL(r.sql("tables.sql"))
			} else {
				db.SQL(`GRANT CREATE ON SCHEMA public TO plant7`)
			}
			stored := func() []string { return db.SQL(`SELECT body->>'n' FROM readings`) }
			e := r.startEdge("to-postgres.yaml", "--set", "sidecar.upstreams.central.backoff={min: 100ms, max: 200ms}", "--set", "sidecar.upstreams.central.batch.messages=20")
			send := e.producer("readings", jsonReading)
			count := e.outage(db, 1000, send)
			awaitReadings(t, count, stored)
			more := func(n int) { send(count, count+n); count += n }

			// Both sides crash with batches in flight.
			for round := range 4 {
				more(5000)
				fixture.Eventually(t, func() error {
					if len(db.SQL(fmt.Sprint(`SELECT 1 FROM sluice_cursors HAVING sum(next) > `, count-5000))) == 0 {
						return errors.New("the new readings have not begun to arrive")
					}
					return nil
				})
				if round%2 == 0 {
					db.Crash()
					db.Start()
				} else {
					e.Kill()
					e.Start()
				}
			}
			e.drain()
			awaitReadings(t, count, stored)

			// A replica that has fallen behind takes over, and is read-only at first.
			restore := db.BackUp()
			more(1000)
			e.drain()
			restore(true)
			more(1)
			e.awaitStatus(func(s status) bool { return s.offlineFor("read-only transaction") })
			db.SQL(`SELECT pg_promote()`)
			awaitReadings(t, count, stored)

			// A backup is restored. Only another topic has traffic afterwards.
			restore = db.BackUp()
			more(1000)
			awaitReadings(t, count, stored)
			restore(false)
			e.post("other", jsonReading(count))
			awaitReadings(t, count+1, stored)

			shown := e.Output() + string(get(t, e.url+"/v1/status"))
			if strings.Contains(shown, secret) {
				t.Errorf("the password is in:\n%s", shown)
			}
		})
	}
}

func TestPostgresDump(t *testing.T) {
	t.Parallel()
	r, db := postgresRecipe(t, false)
	db.SQL(`GRANT CREATE ON SCHEMA public TO plant7`)
	const quick = "sidecar.upstreams.central.backoff={min: 100ms, max: 200ms}"
	e := r.startEdge("to-postgres.yaml", "--set", quick)
	stored := func() []string { return db.SQL(`SELECT body->>'n' FROM readings`) }
	send := e.producer("readings", jsonReading)
	send(0, 100)
	e.drain()
	db.Client("pg_dump", "-Fc", "-f", "plant.dump", "postgres")
	send(100, 200)
	e.drain()

	restore := func() {
		db.Client("pg_restore", append(strings.Fields(r.find(`pg_restore (--.*) -d`)), "-d", "postgres", "plant.dump")...)
	}
	restore()
	e.drain() // only this shows the restore so soon
	if n := len(stored()); n != 200 {
		t.Fatalf("%d rows after the drain", n)
	}
	e.post("other", jsonReading(200))
	awaitReadings(t, 201, stored)

	// The sidecar meets a restore in steps between two of them.
	db.SQL(`DROP TABLE sluice_cursors, readings`)
	send(201, 202)
	e.awaitStatus(func(s status) bool { return s.offlineFor("a restore may be running") })
	db.Client("pg_restore", "-d", "postgres", "plant.dump")
	awaitReadings(t, 202, stored)

	// The dump moves to another server, and the sidecar has nothing new to send.
	e.drain()
	e.Stop()
	other := postgres.Start(t)
	other.SQL(`CREATE USER plant7 PASSWORD '` + secret + `'`)
	other.Client("pg_restore", "-d", "postgres", db.Path("plant.dump"))
	startAt := func(s *postgres.Server) *edge {
		return r.startEdgeIn(e.data, "to-postgres.yaml", "--set", "sidecar.upstreams.central.url=postgres://plant7@"+s.Address+"/postgres",
			"--set", "sidecar.upstreams.central.tls={enabled: true, ca: "+s.CA+"}")
	}
	e = startAt(other)
	awaitReadings(t, 202, func() []string { return other.SQL(`SELECT body->>'n' FROM readings`) })

	// The sidecar has begun with an empty database before the dump comes.
	e.drain()
	e.Stop()
	db.SQL(`DROP TABLE sluice_cursors, readings`)
	e = startAt(db)
	for n := 202; n < 210; n++ { // one request each, to reach all queues
		e.post("readings", jsonReading(n))
	}
	e.post("other", jsonReading(210))
	e.drain()
	restore()
	e.drain()
	awaitReadings(t, 211, stored)
}

func TestPostgresStatement(t *testing.T) {
	t.Parallel()
	r, db := postgresRecipe(t, false)
	db.SQL(`GRANT CREATE ON SCHEMA public TO plant7; SET ROLE plant7; CREATE TABLE temperatures (time timestamptz, shop text, celsius real)`)
	e := r.startEdge("statement.yaml")
	e.post("readings", `{"celsius": "warm"}`, `{"celsius": 21.5}`, `{"celsius": 22}`)
	e.awaitStatus(status.oneDeadLetter)
	if rows := db.SQL(`SELECT celsius FROM temperatures WHERE time > now() - interval '1 hour' AND shop <> '' ORDER BY 1`); !slices.Equal(rows, []string{"21.5", "22"}) {
		t.Errorf("rows: %q", rows)
	}
}

func TestPasswordInADatabaseURLIsNotShown(t *testing.T) {
	t.Parallel()
	db := postgres.Start(t)
	r := newRecipe(t)
	r.text = fmt.Sprintf("```yaml\n# url.yaml\n{roles: [sidecar], sidecar: {upstreams: {central: {url: 'postgres://plant7:%s@%s', table: t}}}}\n```", secret, db.Address)
	e := r.startEdge("url.yaml")
	e.post("readings", "1")
	e.awaitStatus(func(s status) bool { return s.offlineFor("password authentication failed") })
	shown := run(t, harness.Binary(), "config", "show", "-c", r.dir+"/url.yaml") + run(t, harness.Binary(), "upstream", "list", "--data", e.data) +
		string(get(t, e.url+"/v1/status")) + e.Output()
	if strings.Contains(shown, secret) || !strings.Contains(shown, "@"+db.Address) {
		t.Errorf("want the URL without its password in:\n%s", shown)
	}
}

// sql returns the SQL that begins with a comment that has a file's name.
func (r *recipe) sql(name string) string {
	r.t.Helper()
	return r.find("(?s)```sql\n-- " + regexp.QuoteMeta(name) + "\n(.*?)```")
}

func requireRows(t *testing.T, db *postgres.Server, query string, want ...string) {
	t.Helper()
	if got := db.SQL(query); !slices.Equal(got, want) {
		t.Fatalf("%s:\ngot  %q\nwant %q", query, got, want)
	}
}

//go:build interop

package destinations

import (
	"fmt"
	"testing"

	"github.com/sluicemq/sluice/test/harness/postgres"
)

// numbersIn returns a function for awaitReadings. The table may be missing.
func numbersIn(db *postgres.Server, table string) func() []string {
	return func() []string {
		rows, _ := db.TrySQL(`SELECT body->>'n' FROM ` + table)
		return rows
	}
}

// tableAt returns the keys of an upstream for a server.
func tableAt(db *postgres.Server, table string) string {
	return fmt.Sprintf(`{url: %q, table: %s, failover_after: 1s, backoff: {min: 50ms, max: 200ms}}`, db.URL(), table)
}

func TestPostgresURLWithAStandby(t *testing.T) {
	t.Parallel()
	primary := postgres.Start(t)
	primary.SQL(`CREATE USER plant7 PASSWORD '` + secret + `'; GRANT CREATE ON SCHEMA public TO plant7`)
	standby := primary.StartStandby()
	r := newRecipe(t, "db1.example.com,db2.example.com/plant", standby.Address+","+primary.Address+"/postgres", "/etc/sluice/ca.pem", primary.CA)
	e := r.startEdge("standby.yaml", "--set", "sidecar.upstreams.central.backoff={min: 100ms, max: 200ms}")
	send := e.producer("readings", jsonReading)
	send(0, 100)
	awaitReadings(t, 100, numbersIn(standby, "readings"))

	standby.Stop()
	send(100, 200)
	e.drain()
	primary.Crash()
	standby.Start()
	e.post("other", jsonReading(200))
	e.awaitStatus(func(s status) bool { return s.offlineFor("it is a standby") })
	standby.SQL(`SELECT pg_promote()`)
	awaitReadings(t, 201, numbersIn(standby, "readings"))

	primary.Start()
	send(201, 300)
	e.drain()
	awaitReadings(t, 300, numbersIn(standby, "readings"))
}

func TestPostgresStandbyAsFailoverUpstream(t *testing.T) {
	t.Parallel()
	primary := postgres.Start(t)
	standby := primary.StartStandby()
	c := startCore(t, fmt.Sprintf(`upstreams: {db: %s, standby: %s}, routes: [{topics: [readings, idle], upstream: db, failover: [standby]}]`,
		tableAt(primary, "readings"), tableAt(standby, "readings")))
	s := c.startShop("shop-1")
	s.send("readings", "", 0, 100, jsonReading)
	awaitReadings(t, 100, numbersIn(standby, "readings"))

	standby.Stop()
	s.send("readings", "", 100, 200, jsonReading)
	s.send("idle", "", 200, 300, jsonReading)
	c.awaitDrained()
	primary.Crash()
	standby.Start()
	standby.SQL(`SELECT pg_promote()`)
	s.send("readings", "", 300, 400, jsonReading)
	awaitReadings(t, 400, numbersIn(standby, "readings"))

	c.awaitDrained()
	c.reload(fmt.Sprintf(`upstreams: {standby: %s}, routes: [{topics: [readings, idle], upstream: standby}]`, tableAt(standby, "readings")))
	s.send("readings", "", 400, 500, jsonReading)
	c.awaitDrained()
	awaitReadings(t, 500, numbersIn(standby, "readings"))
	if got := c.forwarding(); len(got.Health)+len(got.Upstreams[0].Sender.Ranges) > 0 {
		t.Errorf("%+v", got)
	}
}

// Each second route has messages that the first one's cursor passes without storing them in its way.
func TestPostgresRoutesThatDifferShareNoCursor(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ firstRoute, secondRoute, firstTable, where string }{
		"filter":         {`filter: "TAGS IS NOT NULL"`, "", "readings", "true"},
		"rename":         {"", "rename: copy", "readings", "topic = 'copy'"},
		"body":           {`body: '{"wrapped":{body}}'`, "", "readings", "body ? 'n'"},
		"an edited name": {"", "", "former", "true"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := postgres.Start(t)
			const keys = `upstreams: {first: %s%s}, routes: [{topics: [readings], upstream: first, %s}%s]`
			core := startCore(t, fmt.Sprintf(keys, tableAt(db, c.firstTable), "", c.firstRoute, ""))
			s := core.startShop("shop-1")
			s.send("readings", "k", 0, 100, jsonReading)
			s.send("readings", "k&tag=last", 100, 101, jsonReading)
			core.awaitDrained()
			core.reload(fmt.Sprintf(keys, tableAt(db, "readings"), ", second: "+tableAt(db, "readings"), c.firstRoute,
				", {topics: [readings], upstream: second, "+c.secondRoute+"}"))
			awaitReadings(t, 100, numbersIn(db, "readings WHERE properties IS NULL AND "+c.where))
		})
	}
}

func TestPostgresRestoredCore(t *testing.T) {
	t.Parallel()
	db := postgres.Start(t)
	c := startCore(t, `upstreams: {db: `+tableAt(db, "readings")+`}`)
	online, offline := c.startShop("shop-1"), c.startShop("shop-2")
	online.send("readings", "", 0, 100, jsonReading)
	c.Stop()
	restore := c.backUp()
	c.start()
	online.send("readings", "", 100, 200, jsonReading)
	offline.send("readings", "fridge", 200, 300, jsonReading)
	offline.send("alarms", "", 300, 400, jsonReading)
	c.awaitDrained()

	offline.Stop()
	restore()
	online.send("readings", "", 400, 900, jsonReading)
	c.awaitDrained()
	c.Stop()
	c.start()
	offline.start()
	offline.send("readings", "fridge", 900, 950, jsonReading)
	offline.send("alarms", "", 950, 1000, jsonReading)
	c.awaitDrained()
	awaitReadings(t, 1000, numbersIn(db, "readings"))
	if got := c.forwarding(); len(got.Health)+len(got.Upstreams[0].Sender.Ranges) > 0 {
		t.Errorf("%+v", got)
	}
}

func TestPostgresCoreRestoredFromBeforeItsRoute(t *testing.T) {
	t.Parallel()
	db := postgres.Start(t)
	c := startCore(t, "")
	s := c.startShop("shop-1")
	s.send("readings", "", 0, 100, jsonReading)
	c.Stop()
	restore := c.backUp()
	c.configure(`upstreams: {db: ` + tableAt(db, "readings") + `}`)
	c.start()
	s.send("readings", "", 100, 200, jsonReading)
	c.awaitDrained()
	restore()
	s.send("readings", "", 200, 300, jsonReading)
	c.awaitDrained()
	awaitReadings(t, 300, numbersIn(db, "readings"))
}

func TestPostgresTwoRoutesIntoOneTable(t *testing.T) {
	t.Parallel()
	db := postgres.Start(t)
	c := startCore(t, fmt.Sprintf(`upstreams: {a: %s, b: %[1]s}, routes: [{topics: [readings], upstream: a}, {topics: [readings], upstream: b}]`,
		tableAt(db, "readings")))
	s := c.startShop("shop-1")
	for n := 0; n < 10_000; n += 1000 {
		s.send("readings", "", n, n+1000, jsonReading)
	}
	c.awaitDrained()
	awaitReadings(t, 10_000, numbersIn(db, "readings"))
}

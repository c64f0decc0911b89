//go:build interop

package destinations

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness/postgres"
)

// tenants is a core and a table whose rows say which session has stored them.
type tenants struct {
	*core
	db   *postgres.Server
	shop *shop
}

func startTenants(t *testing.T) *tenants {
	db := postgres.Start(t)
	db.SQL(`CREATE TABLE readings (tenant text DEFAULT coalesce(current_setting('app.tenant', true), current_setting('application_name')),
		time timestamptz, origin text, topic text, ordering_key text, id text, body jsonb, raw_body bytea, properties jsonb)`)
	c := startCore(t, "")
	return &tenants{c, db, c.startShop("shop-1")}
}

// route gives each upstream a route for the readings. An upstream is NAME:PARAMETER, with a parameter of its URL.
func (s *tenants) route(upstreams ...string) {
	s.t.Helper()
	var keys, routes []string
	for _, upstream := range upstreams {
		name, parameter, _ := strings.Cut(upstream, ":")
		keys = append(keys, fmt.Sprintf(`%s: {url: %q, table: readings, backoff: {min: 50ms, max: 200ms}}`, name, s.db.URL()+"&"+parameter))
		routes = append(routes, `{topics: [readings], upstream: `+name+`}`)
	}
	s.reload(fmt.Sprintf(`upstreams: {%s}, routes: [%s]`, strings.Join(keys, ", "), strings.Join(routes, ", ")))
}

func (s *tenants) await(count int, tenants ...string) {
	s.t.Helper()
	for _, tenant := range tenants {
		awaitReadings(s.t.(*testing.T), count, numbersIn(s.db, "readings WHERE tenant = '"+tenant+"'"))
	}
}

const tenantA, tenantB = "options=-capp.tenant%3Da", "options=-capp.tenant%3Db"

func TestPostgresTenantsEachGetAllMessages(t *testing.T) {
	t.Parallel()
	for name, parameters := range map[string][2]string{"options": {tenantA, tenantB}, "application": {"application_name=a", "application_name=b"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startTenants(t)
			s.route("one:"+parameters[0], "two:"+parameters[1])
			for n := 0; n < 100; n += 20 {
				s.shop.send("readings", "", n, n+20, jsonReading)
			}
			s.await(100, "a", "b")
		})
	}
}

func TestPostgresTenantKeepsItsBacklogWhenTheOtherChanges(t *testing.T) {
	t.Parallel()
	for name, next := range map[string][]string{
		"removed":             {"two:" + tenantB},
		"removed and renamed": {"second:" + tenantB},
		"both renamed":        {"first:" + tenantA, "second:" + tenantB},
		"made alike":          {"one:" + tenantB, "two:" + tenantB},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startTenants(t)
			s.route("one:"+tenantA, "two:"+tenantB)
			s.shop.send("readings", "", 0, 50, jsonReading)
			s.await(50, "a", "b")
			s.db.SQL(`CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE SQLSTATE '53100'; END $$;
				CREATE TRIGGER hold BEFORE INSERT ON readings FOR EACH ROW WHEN (NEW.tenant = 'b') EXECUTE FUNCTION hold()`) // disk full
			s.shop.send("readings", "", 50, 100, jsonReading)
			s.await(100, "a")
			s.command("upstream", "drain", "one")

			s.route(next...)
			s.db.SQL(`DROP TRIGGER hold ON readings`)
			s.await(100, "b", "a")
		})
	}
}

//go:build interop

package postgres

import (
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	pg "github.com/sluicemq/sluice/test/harness/postgres"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// startOn runs a driver of the superuser, with a table or a statement.
func startOn(t *testing.T, s *pg.Server, table, statement string) *Driver {
	t.Helper()
	return start(t, new(forwardtest.NoteStore), Options{URL: s.URL(), Table: table, Statement: statement})
}

func createTable(name string) string { return fmt.Sprintf(createRows, name) + ";" }

// inBothModes runs a test with a driver that writes the table readings, by itself and through a statement.
func inBothModes(t *testing.T, s *pg.Server, test func(*testing.T, *Driver)) {
	for name, o := range map[string]Options{
		"table":     {Table: "readings"},
		"statement": {Statement: `INSERT INTO readings SELECT time, origin, topic, ordering_key, id, body, raw_body, properties FROM jsonb_populate_recordset(NULL::readings, $1)`},
	} {
		t.Run(name, func(t *testing.T) {
			s.SQL("DROP TABLE IF EXISTS readings, sluice_cursors;" + createTable("readings"))
			test(t, startOn(t, s, o.Table, o.Statement))
		})
	}
}

// randomBodies joins the pieces at which JSON parsers differ.
func randomBodies(count int) (list []string) {
	rng := rand.New(rand.NewPCG(1, 1))
	join := func(pieces ...string) (text string) {
		for range 1 + rng.IntN(4) {
			text += pieces[rng.IntN(len(pieces))]
		}
		return text
	}
	for range count / 2 {
		list = append(list, `"`+join(`\`, `\\`, `u0000`, `\ud800`, `\udbff`, `\udc00`, `\uDFFF`, `\ufffd`, `\/`, "é", "\xc3", "\x7f", "\xf4\x8f\xbf\xbf")+`"`,
			join("-", "0", "1", "1e", "0.0e", ".00", "E-", "e+", "16382", "16383", "131071", "131072", "8388607", "\t"))
	}
	return list
}

func TestEachBodyIsStored(t *testing.T) {
	t.Parallel()
	s := pg.Start(t, "max_stack_depth=100kB")
	all := append(slices.Sorted(maps.Keys(bodies)), randomBodies(4000)...)
	all = append(all, `"`+strings.Repeat("x", maxJSONBytes)+`"`)
	ms := forwardtest.Spooled(0, len(all))
	for i := range ms {
		ms[i].Body = []byte(all[i])
	}
	inBothModes(t, s, func(t *testing.T, d *Driver) {
		requireEqual(t, deliver(t, d, ms))
		rows := s.SQL(`SELECT raw_body IS NULL, encode(raw_body, 'hex') FROM readings ORDER BY id`)
		if len(rows) != len(all) {
			t.Fatalf("%d rows of %d", len(rows), len(all))
		}
		for i, body := range all {
			want := "t|"
			if !fitsJSONB([]byte(body)) {
				want = "f|" + hex.EncodeToString([]byte(body))
			}
			if rows[i] != want {
				t.Errorf("%.40q is stored as %.40s", body, rows[i])
			}
		}
	})
}

func TestFramedJSONIsInBothColumns(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	ms := forwardtest.Spooled(0, len(framedBodies))
	var want []string
	for i, c := range framedBodies {
		ms[i].Body = []byte(c.sent)
		if c.property != "" {
			ms[i].SetProperty(c.property, c.mediaType)
		}
		if want = append(want, c.body+"|"); c.raw {
			want[i] += hex.EncodeToString(ms[i].Body)
		}
	}
	inBothModes(t, s, func(t *testing.T, d *Driver) {
		requireEqual(t, deliver(t, d, ms))
		requireEqual(t, s.SQL(`SELECT body, encode(raw_body, 'hex') FROM readings ORDER BY id`), want...)
	})
}

func TestColumns(t *testing.T) {
	t.Parallel()
	s := pg.Start(t, "timezone=UTC")
	ms := readings(0, 4)
	ms[1].SetProperty(forward.PropertyEdge, "shop-2")
	ms[1].SetProperty(message.PropertyShardingKey, "till'); --")
	ms[1].SetProperty(message.PropertyTags, "warm")
	ms[2].SetProperty(forward.PropertyEdge, "relay")
	ms[2].SetProperty(origin.Property, "shop-3")
	ms[2].BornTimestamp, ms[2].StoreTimestamp = math.MaxInt64, 1000
	ms[3].SetProperty(message.PropertyUniqueKey, "a\x00")
	ms[3].SetProperty(message.PropertyShardingKey, "\xffé")
	ms[3].SetProperty("\x00\"", "\xfe\n")
	inBothModes(t, s, func(t *testing.T, d *Driver) {
		forwardtest.SendAll(t, d, ms)
		requireEqual(t, s.SQL(`SELECT time, origin, topic, coalesce(ordering_key, '-'), id, body, properties FROM readings`),
			`2023-11-14 22:13:20+00|shop-1|orders|-|KEY00000|{"n": 0}|`,
			`2023-11-14 22:13:20.001+00|shop-2|orders|till'); --|KEY00001|{"n": 1}|{"TAGS": "warm"}`,
			`1970-01-01 00:00:01+00|shop-3|orders|-|KEY00002|{"n": 2}|`,
			`2023-11-14 22:13:20.003+00|shop-1|orders|\xffé|a\x00|{"n": 3}|{"\\x00\"": "\\xfe\n"}`)
	})
}

func TestBadRowIsRejectedAlone(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN IF NEW.body->>'n' = '37' THEN RAISE 'no'; END IF; RETURN NEW; END $$;
		CREATE TABLE known AS SELECT generate_series(0, 99) AS n EXCEPT SELECT 37; ALTER TABLE known ADD PRIMARY KEY (n)`)
	const column = `ALTER TABLE readings ADD n int GENERATED ALWAYS AS `
	for name, rule := range map[string]string{
		"check":                `ALTER TABLE readings ADD CHECK (body->>'n' <> '37')`,
		"unique":               `CREATE UNIQUE INDEX ON readings (replace(body->>'n', '37', '36'))`,
		"data":                 column + `(1 / ((body->>'n')::int - 37)) STORED`,
		"not null":             column + `(nullif((body->>'n')::int, 37)) STORED NOT NULL`,
		"deferred foreign key": column + `((body->>'n')::int) STORED REFERENCES known INITIALLY DEFERRED`,
		"trigger":              `CREATE TRIGGER t BEFORE INSERT ON readings FOR EACH ROW EXECUTE FUNCTION refuse()`,
		"deferred trigger":     `CREATE CONSTRAINT TRIGGER t AFTER INSERT ON readings INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION refuse()`,
	} {
		t.Run(name, func(t *testing.T) {
			s.SQL("DROP TABLE IF EXISTS readings, sluice_cursors;" + createTable("readings") + rule)
			requireEqual(t, deliver(t, startOn(t, s, "readings", ""), readings(0, 100)), 37)
			requireEqual(t, s.SQL(`SELECT count(*), count(DISTINCT id) FROM readings`), "99|99")
		})
	}
}

// No class of these errors says whether the row or the statement is at fault.
func TestRowIsRejectedIfALaterOneWouldBeStored(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			IF NEW.n BETWEEN 37 AND 42 THEN RAISE 'implausible' USING errcode = 'RD001'; END IF; RETURN NEW; END $$;
		CREATE TABLE vetted (n int, stored serial);
		CREATE CONSTRAINT TRIGGER t AFTER INSERT ON vetted INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION refuse()`)
	d := startOn(t, s, "", `INSERT INTO vetted SELECT (m->'body'->>'n')::int FROM jsonb_array_elements($1) m`)
	var rejected []int64
	for ms := readings(0, 100); len(ms) > 0; {
		accepted, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms))
		if ms = ms[accepted:]; forward.Rejection(err) != nil {
			rejected, ms = append(rejected, ms[0].QueueOffset), ms[1:]
		} else if err != nil && ms[0].QueueOffset != 37 {
			t.Fatalf("the row at %d waits: %v", ms[0].QueueOffset, err)
		} else if err != nil {
			time.Sleep(time.Second) // the experiment takes its time
		}
	}
	requireEqual(t, rejected, 37, 38, 39, 40, 41, 42)
	requireEqual(t, s.SQL(`SELECT count(*), array_agg(n ORDER BY stored) = array_agg(DISTINCT n ORDER BY n) FROM vetted`), "94|t")
}

func TestFaultOfTheDatabaseIsAnOutage(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE USER shop PASSWORD 'secret';
		CREATE FUNCTION no_space() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE disk_full USING MESSAGE = 'No space left on device'; END $$`)
	const grant = `GRANT INSERT ON readings TO shop;`
	for cause, c := range map[string]struct{ fault, repair string }{
		`column "raw_body" of relation "readings" does not exist`:  {`ALTER TABLE readings DROP raw_body`, `ALTER TABLE readings ADD raw_body bytea`},
		`permission denied for table readings`:                     {`REVOKE INSERT ON readings FROM shop`, grant},
		`permission denied for table sluice_cursors`:               {`REVOKE UPDATE ON sluice_cursors FROM shop`, `GRANT UPDATE ON sluice_cursors TO shop`},
		`cannot be created: «permission denied for schema public»`: {`DROP TABLE readings`, createTable("readings") + grant},
		`read-only transaction`:                                    {`ALTER USER shop SET default_transaction_read_only = on`, `ALTER USER shop RESET ALL`},
		`No space left on device`:                                  {`CREATE TRIGGER t BEFORE INSERT ON readings EXECUTE FUNCTION no_space()`, `DROP TRIGGER t ON readings`},
		`null value in column "site"`:                              {`ALTER TABLE readings ADD site text NOT NULL`, `ALTER TABLE readings ALTER site SET DEFAULT ''`},
		`reached maximum value of sequence`: {
			`ALTER TABLE readings ADD n int GENERATED ALWAYS AS IDENTITY (MAXVALUE 2)`, `ALTER TABLE readings ALTER n SET MAXVALUE 100`,
		},
		`no partition of relation`: {
			`DROP TABLE readings;` + fmt.Sprintf(createRows, "readings") + ` PARTITION BY RANGE (time);` + grant, `CREATE TABLE rest PARTITION OF readings DEFAULT`,
		},
	} {
		t.Run(cause, func(t *testing.T) {
			s.SQL(`DROP TABLE IF EXISTS readings, sluice_cursors;` + createTable("readings") + newCursorTable("").create[0].sql + `;` + grant +
				`GRANT SELECT, INSERT, UPDATE ON sluice_cursors TO shop;` + c.fault)
			d := start(t, new(forwardtest.NoteStore), Options{URL: "postgres://shop:secret@" + s.Address + "/postgres", Table: "readings"})
			for range 3 {
				if got := outage(t, d, readings(0, 10)); !strings.Contains(got, cause) {
					t.Error(got)
				}
			}
			s.SQL(c.repair)
			forwardtest.SendAll(t, d, readings(0, 10))
			requireEqual(t, s.SQL(`SELECT count(*) FROM readings`), "10")
		})
	}
}

func TestStatements(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE TABLE latest (origin text PRIMARY KEY, n int);
		CREATE PROCEDURE early(batch jsonb) LANGUAGE plpgsql AS $$ BEGIN COMMIT; RAISE disk_full; END $$`)
	for statement, cause := range map[string]string{
		`INSERT INTO latest VALUES ($1, 'x')`: "invalid input syntax",
		`INSERT INTO missing VALUES ($1)`:     `"missing" does not exist`,
		`SELECT $1; COMMIT`:                   "multiple commands",
		`CALL early($1)`:                      "invalid transaction termination",
	} {
		if got := outage(t, startOn(t, s, "", statement), readings(0, 10)); !strings.Contains(got, cause) {
			t.Errorf("%s: %s", statement, got)
		}
	}
	requireEqual(t, s.SQL(`SELECT sum(next) FROM sluice_cursors`), "0")

	// One command cannot update a row twice, so the batch is divided.
	d := startOn(t, s, "", `INSERT INTO latest SELECT m->>'origin', (m->'body'->>'n')::int FROM jsonb_array_elements($1) m
		ON CONFLICT (origin) DO UPDATE SET n = excluded.n RETURNING n;`)
	forwardtest.SendAll(t, d, readings(0, 10))
	gaps := forward.Batch{Source: forward.Source{Topic: forward.GapTopic}, Messages: readings(0, 1)}
	if r := d.Start(t.Context(), gaps).Wait(); !errors.Is(r.Err, forward.ErrUnwanted) {
		t.Errorf("a gap record: %+v", r)
	}
	requireEqual(t, s.SQL(`SELECT * FROM latest`), "shop-1|9")
}

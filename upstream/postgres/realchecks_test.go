//go:build interop

package postgres

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	pg "github.com/sluicemq/sluice/test/harness/postgres"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestLoginReportsWhatWouldFail(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE USER shop PASSWORD 'secret'`)
	const schema, open = `CREATE SCHEMA plant; GRANT USAGE ON SCHEMA plant TO shop;`, `GRANT CREATE ON SCHEMA public TO shop;`
	cursors := newCursorTable("").create[0].sql + `; GRANT SELECT, INSERT, UPDATE ON sluice_cursors TO shop;`
	for _, c := range []struct{ setUp, table, statement, want string }{
		{open, "readings", "", ""},
		{"", "readings", "", "lacks the right CREATE"},
		{cursors, "readings", "", "cannot create the table readings"},
		{`REVOKE ALL ON SCHEMA public FROM public`, "readings", "", "search path has no schema"},
		{open, "plant.readings", "", `schema "plant" does not exist`},
		{schema, "plant.readings", "", "lacks the right CREATE"},
		{open + createTable("readings"), "readings", "", "permission denied for table readings"},
		{open + `CREATE TABLE readings (n int)`, "readings", "", `column "time" of relation "readings" does not exist`},
		{cursors + `REVOKE UPDATE ON sluice_cursors FROM shop`, "readings", "", "permission denied for table sluice_cursors"},
		{cursors + createTable("readings") + `GRANT INSERT (` + strings.Join(columnNames, ",") + `) ON readings TO shop`, "readings", "", ""},

		{open, "", `INSRT INTO t VALUES ($1)`, "syntax error"},
		{open, "", `INSERT INTO t VALUES ($1)`, `"t" does not exist`},
		{open, "", `CALL store($1)`, "procedure store(jsonb) does not exist"},
		{open + `CREATE TABLE t (m jsonb)`, "", `INSERT INTO t VALUES ($1)`, "permission denied for table t"},
		{open + `CREATE PROCEDURE store(m jsonb) LANGUAGE plpgsql AS 'BEGIN END'`, "", `/* first */ call store($1)`, ""},
		{open, "", `SELECT 1 / jsonb_array_length($1);`, ""}, // fails only for an empty batch
	} {
		t.Run(c.table+c.statement, func(t *testing.T) {
			s.SQL(`DROP SCHEMA IF EXISTS public, plant CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO public;` + c.setUp)
			const tables = `SELECT count(*) FROM pg_tables`
			before := s.SQL(tables)
			d := start(t, new(forwardtest.NoteStore), Options{URL: "postgres://shop:secret@" + s.Address + "/postgres", Table: c.table, Statement: c.statement})
			if err := d.Features().Verify(t.Context(), "orders"); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Fatalf("got %v, want %q", err, c.want)
			}
			requireEqual(t, s.SQL(tables), before...)
			if c.want == "" {
				forwardtest.SendAll(t, d, readings(0, 10))
			}
		})
	}
}

func TestOtherEncodingIsANotice(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE DATABASE old ENCODING SQL_ASCII TEMPLATE template0`)
	for database, problems := range map[string]int{"old": 1, "postgres": 0} {
		d := start(t, new(forwardtest.NoteStore), Options{URL: "postgres://postgres@" + s.Address + "/" + database, Table: "readings"})
		fixture.Must(t, d.Features().Verify(t.Context(), "orders"))
		if found := d.problems("db"); len(found) != problems || problems > 0 && !strings.Contains(found[0].Cause, "SQL_ASCII") {
			t.Errorf("%s: %+v", database, found)
		}
		forwardtest.SendAll(t, d, readings(0, 10))
	}
}

func TestOnlyStatementThatNeedsSmallBatchesIsANotice(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE TABLE latest (origin text PRIMARY KEY); CREATE TABLE even (n int CHECK (n % 2 = 0))`)
	for statement, want := range map[string]string{
		`INSERT INTO latest SELECT m->>'origin' FROM jsonb_array_elements($1) m ON CONFLICT (origin) DO UPDATE SET origin = excluded.origin`: "a second time",
		`INSERT INTO even SELECT (m->'body'->>'n')::int FROM jsonb_array_elements($1) m`:                                                     "[]",
	} {
		s.SQL(`DROP TABLE IF EXISTS sluice_cursors`)
		d := startOn(t, s, "", statement)
		deliver(t, d, readings(0, 40))
		if found := fmt.Sprint(d.problems("db")); !strings.Contains(found, want) {
			t.Errorf("%s: %s", statement, found)
		}
	}
}

func TestOnlyANewTableGetsAnIndex(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(createTable("old") + `ALTER TABLE old DROP seq`)
	for table, indexes := range map[string]string{"old": "0", "new": "1"} {
		s.SQL(`DROP TABLE IF EXISTS sluice_cursors`)
		forwardtest.SendAll(t, startOn(t, s, table, ""), readings(0, 10))
		requireEqual(t, s.SQL(`SELECT count(*) FROM pg_indexes WHERE tablename = '`+table+`'`), indexes)
	}
}

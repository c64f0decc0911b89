//go:build interop

package postgres

import (
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	pg "github.com/sluicemq/sluice/test/harness/postgres"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// storedAgain returns messages as a restored core has them: from an offset on, and stored now.
func storedAgain(from int64, ms ...[]message.Message) []message.Message {
	again := slices.Concat(ms...)
	for i := range again {
		again[i].QueueOffset, again[i].StoreTimestamp = from+int64(i), time.Now().UnixMilli()
		again[i].Properties = slices.Clone(again[i].Properties)
		again[i].SetProperty(forward.PropertyEdge, "shop-1")
	}
	return again
}

func TestOnlyAnEqualRowIsACopy(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	old := readings(0, 10)
	old[1].Body = []byte("no JSON")
	old[2].SetProperty(message.PropertyTags, "warm")
	old[6].Body = []byte("[6]\x00")
	old[7].Body = []byte("[7]\x00")
	forwardtest.SendAll(t, startOn(t, s, "readings", ""), old)
	s.SQL(`UPDATE readings SET properties = coalesce(properties, '{}') || '{"SLUICE_VIA": "x"}'`) // as an earlier release has stored them
	s.SQL(`UPDATE readings SET body = NULL WHERE body = '[6]'`)                                   // likewise

	// Each has the id of a row, and differs from it in one column.
	others := readings(0, 4)
	others[0].Body = []byte(`{"n": 99}`)
	others[1].Body = []byte("other text")
	others[2].SetProperty(message.PropertyTags, "cold")
	others[3].BornTimestamp++
	notes := new(forwardtest.NoteStore)
	d := start(t, notes, Options{URL: s.URL(), Table: "readings"})
	forwardtest.SendAll(t, d, storedAgain(0, others, old[:5], old[4:5]))
	forwardtest.SendAll(t, d, storedAgain(10, old[4:5])) // a producer has sent three equal messages, and the table had one
	forwardtest.SendAll(t, start(t, notes, Options{URL: s.URL(), Table: "readings"}), storedAgain(11, old[5:]))
	requireEqual(t, s.SQL(`SELECT id FROM readings WHERE seq > 10 ORDER BY seq`), "KEY00000", "KEY00001", "KEY00002", "KEY00003", "KEY00004", "KEY00004")
	if stats := d.Stats(); len(stats.Ranges) > 0 || stats.Duplicates != 5 {
		t.Errorf("%+v", stats)
	}
}

func TestCopiesThatCannotBeFoundAreReported(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE USER shop PASSWORD 'secret'; GRANT CREATE ON SCHEMA public TO shop`)
	const hidden = `GRANT SELECT ON readings TO shop; ALTER TABLE readings ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON readings FOR INSERT WITH CHECK (true)`
	for name, c := range map[string]struct{ setUp, table, statement string }{
		"no right":  {"", "readings", ""},
		"policy":    {hidden, "readings", ""},
		"statement": {"", "", `INSERT INTO readings (time, origin, topic, id) SELECT now(), '', '', '' FROM jsonb_array_elements($1)`},
	} {
		t.Run(name, func(t *testing.T) {
			s.SQL(`DROP TABLE IF EXISTS readings, sluice_cursors;` + createTable("readings") + `GRANT INSERT ON readings TO shop;` + c.setUp)
			o := Options{URL: "postgres://shop:secret@" + s.Address + "/postgres", Table: c.table, Statement: c.statement}
			forwardtest.SendAll(t, start(t, new(forwardtest.NoteStore), o), readings(0, 10))

			d, later := start(t, new(forwardtest.NoteStore), o), storedAgain(30, readings(30, 31))
			later[0].StoreTimestamp += 2 * forkMargin.Milliseconds()
			later[0].BornTimestamp = later[0].StoreTimestamp
			forwardtest.SendAll(t, d, storedAgain(0, readings(10, 30)))
			forwardtest.SendAll(t, d, append(storedAgain(20, readings(0, 10)), later...))
			requireEqual(t, s.SQL(`SELECT count(*) FROM readings`), "41")
			if r := d.Stats().Ranges; len(r) != 1 || r[0].From != 0 || r[0].To != 30 || r[0].Cause != forward.CauseNewEpoch {
				t.Errorf("%+v", r)
			}
		})
	}
}

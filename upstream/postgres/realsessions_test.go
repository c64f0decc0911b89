//go:build interop

package postgres

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	pg "github.com/sluicemq/sluice/test/harness/postgres"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestSendersCreateTheTablesTogether(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE SCHEMA "Plant"`)
	var senders sync.WaitGroup
	for queue := range 8 {
		d, err := New(Options{URL: s.URL(), Table: "Plant.user"})
		fixture.Must(t, err)
		d.UseLedger(new(forwardtest.NoteStore).Open(fmt.Sprint("shop-", queue)))
		forwardtest.Run(t, d)
		senders.Go(func() {
			if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(queue, readings(0, 10))); err != nil {
				t.Error(err)
			}
		})
	}
	senders.Wait()
	requireEqual(t, s.SQL(`SELECT count(*), (SELECT sum(next) FROM "Plant".sluice_cursors) FROM "Plant".user`), "80|80")
}

func TestOldMasterAddsNoRow(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	old, successor, ms := startOn(t, s, "readings", ""), startOn(t, s, "readings", ""), readings(0, 30)
	fixture.Must(t, successor.Features().Probe(t.Context())) // a first login would end the other's session
	forwardtest.SendAll(t, old, ms[:10])
	forwardtest.SendAll(t, successor, ms[:10]) // only takes the cursor
	if r := old.Start(t.Context(), forwardtest.Orders(0, ms[10:20])).Wait(); !errors.Is(r.Err, forward.ErrFenced) {
		t.Errorf("%+v", r)
	}
	requireEqual(t, s.SQL(`SELECT count(*) FROM readings`), "10")
	forwardtest.SendAll(t, successor, ms[10:20])
	forwardtest.SendAll(t, old, ms[10:])
	requireEqual(t, s.SQL(`SELECT count(*), count(DISTINCT id) FROM readings`), "30|30")
}

// holdCursor leaves a session in the middle of a request that has locked the cursor.
func holdCursor(t *testing.T, s *pg.Server, application string) *pgconn.PgConn {
	t.Helper()
	conn, err := pgconn.Connect(t.Context(), s.URL()+"&application_name="+application)
	fixture.Must(t, err)
	t.Cleanup(func() { _ = conn.Conn().Close() })
	for _, m := range []pgproto3.FrontendMessage{&pgproto3.Parse{Query: `UPDATE sluice_cursors SET next = 999 WHERE edge <> ''`}, &pgproto3.Bind{}, &pgproto3.Execute{}} {
		conn.Frontend().Send(m)
	}
	fixture.Must(t, conn.Frontend().Flush())
	fixture.Eventually(t, func() error {
		if len(s.SQL(fmt.Sprint(`SELECT 1 FROM sluice_cursors, pg_stat_activity WHERE xmax = backend_xid AND pid = `, conn.PID()))) == 0 {
			return errors.New("the cursor is not locked")
		}
		return nil
	})
	return conn
}

func TestOnlyASendersOwnSessionIsEvicted(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	forwardtest.SendAll(t, startOn(t, s, "readings", ""), readings(0, 10))
	d := start(t, new(forwardtest.NoteStore), Options{URL: s.URL(), Table: "readings", Timeout: 6 * time.Second})

	operator := holdCursor(t, s, "psql")
	if cause := outage(t, d, readings(0, 20)); !strings.Contains(cause, "lock timeout") {
		t.Error(cause)
	}
	fixture.Must(t, operator.Conn().Close())
	holdCursor(t, s, "sluice")
	forwardtest.SendAll(t, d, readings(0, 20))
	requireEqual(t, s.SQL(`SELECT count(*), count(DISTINCT id) FROM readings`), "20|20")
}

func TestAcknowledgedRowsSurviveACrash(t *testing.T) {
	t.Parallel()
	s := pg.Start(t, "synchronous_commit=off", "wal_writer_delay=10s")
	forwardtest.SendAll(t, startOn(t, s, "readings", ""), readings(0, 10))
	s.Crash()
	s.Start()
	requireEqual(t, s.SQL(`SELECT count(*) FROM readings`), "10")
}

func trust(t *testing.T, s *pg.Server) *tls.Config {
	t.Helper()
	authority, err := os.ReadFile(s.CA)
	fixture.Must(t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	config.RootCAs.AppendCertsFromPEM(authority)
	return config
}

func TestLogins(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE USER shop PASSWORD 'right-secret'; CREATE USER plain PASSWORD 'right-secret'; GRANT CREATE ON SCHEMA public TO shop, plain`)
	s.SQL(`DO $$ BEGIN EXECUTE format('COPY (VALUES (%L), (%L), (%L)) TO %L', 'host all postgres all trust', 'host all plain all password',
		'hostssl all all all scram-sha-256', current_setting('hba_file')); END $$`)
	s.Stop()
	s.Start()
	pooler := s.StartPgBouncer("shop", "right-secret")
	trusting := trust(t, s)

	for _, c := range []struct {
		login, address, query string
		tls                   *tls.Config
		want                  string
	}{
		{"shop:right-secret", s.Address, "", trusting, ""},
		{"shop:right-secret", pooler, "", trusting, ""},
		{"shop:right-secret", s.Address, "?channel_binding=require", trusting, ""},
		{"shop:wrong-secret", s.Address, "", trusting, "password authentication failed"},
		{"shop:wrong-secret", pooler, "", trusting, "authentication failed"},
		{"shop:right-secret", s.Address, "?sslmode=disable", nil, "no encryption"},
		{"shop:right-secret", pooler, "", nil, ""},
		{"shop:right-secret", pooler, "?sslmode=allow", nil, ""},
		{"shop:wrong-secret", pooler, "", nil, "authentication failed"},
		{"shop:wrong-secret", s.Address, "", nil, "password authentication failed"},
		{"shop:right-secret", s.Address, "?sslmode=require", nil, "unknown authority"},
		{"plain:right-secret", s.Address, "?sslmode=disable", nil, ""},
	} {
		d := start(t, new(forwardtest.NoteStore), Options{URL: "postgres://" + c.login + "@" + c.address + "/postgres" + c.query, Table: "readings", TLS: c.tls})
		err := d.Features().Probe(t.Context())
		rejectedAt, _ := d.pool.link.Rejections()
		if text := fmt.Sprint(err); (err == nil) != (c.want == "") || !strings.Contains(text, c.want) || strings.Contains(text, "-secret") || rejectedAt.IsZero() != (err == nil) {
			t.Errorf("%+v: got %v, rejected at %v", c, err, rejectedAt)
		}
		if strings.Contains(c.login, "wrong") {
			d.Features().UseSecret("right-secret")
			d.pool.link.RetryNow()
			fixture.Must(t, d.Features().Probe(t.Context()))
		}
	}
}

func TestOptionalTLS(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE USER either SUPERUSER PASSWORD 'secret'; CREATE USER only_tls SUPERUSER PASSWORD 'secret';
		CREATE USER no_tls SUPERUSER PASSWORD 'secret'; CREATE USER clear SUPERUSER PASSWORD 'secret'; CREATE USER clear_no_tls PASSWORD 'secret'`)
	s.SQL(`DO $$ BEGIN EXECUTE format('COPY (VALUES (%L), (%L), (%L), (%L), (%L), (%L)) TO %L', 'host all postgres all trust',
		'host all either all scram-sha-256', 'hostssl all only_tls all scram-sha-256', 'hostnossl all no_tls all scram-sha-256',
		'host all clear all password', 'hostnossl all clear_no_tls all password', current_setting('hba_file')); END $$`)
	s.Stop()
	s.Start()
	for i, c := range []struct{ user, query, want string }{
		{"either", "", "encrypted"},
		{"either", "&sslmode=prefer", "encrypted"},
		{"either", "&sslmode=allow", "plain"},
		{"either", "&sslmode=disable", "plain"},
		{"only_tls", "", "encrypted"},
		{"only_tls", "&sslmode=allow", "encrypted"},
		{"no_tls", "", "plain"},
		{"clear", "", "encrypted"},
		{"clear", "&sslmode=allow", "encrypted"},
		{"clear_no_tls", "", "in clear text"},
	} {
		application := fmt.Sprint("case", i)
		url := "postgres://" + c.user + ":secret@" + s.Address + "/postgres?application_name=" + application + c.query
		err := start(t, new(forwardtest.NoteStore), Options{URL: url, Table: "readings"}).Features().Probe(t.Context())
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(s.SQL(`SELECT CASE bool_and(ssl) WHEN true THEN 'encrypted' WHEN false THEN 'plain' END
				FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = '` + application + `'`))
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s%s: got %q, want %q", c.user, c.query, got, c.want)
		}
	}
}

func TestAbandonedSessionsAreEnded(t *testing.T) {
	t.Parallel()
	for name, pooled := range map[string]bool{"direct": false, "pgbouncer": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := pg.Start(t)
			s.SQL(`CREATE USER shop PASSWORD 'secret'; GRANT CREATE ON SCHEMA public TO shop`)
			address := s.Address
			if pooled {
				address = s.StartPgBouncer("shop", "secret")
			}
			o := Options{URL: "postgres://shop:secret@" + address + "/postgres?sslmode=require", Table: "readings", TLS: trust(t, s)}
			forwardtest.SendAll(t, start(t, new(forwardtest.NoteStore), o), readings(0, 1))
			requireStandby := func(names string) {
				s.SQL(`ALTER SYSTEM SET synchronous_standby_names = '` + names + `'`)
				s.Stop()
				s.Start()
			}
			requireStandby("absent")

			// Each attempt leaves a commit that waits. The second driver is the first after a restart of the process.
			o.Timeout = time.Second
			for range 2 {
				d, queue := start(t, new(forwardtest.NoteStore), o), 0
				for range 2 {
					fixture.Eventually(t, func() error {
						queue++
						if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(queue, readings(0, 1))); !strings.Contains(fmt.Sprint(err), "synchronous standby") {
							return fmt.Errorf("got %w", err)
						}
						return nil
					})
					requireEqual(t, s.SQL(`SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`), "1")
				}
			}
		})
	}
}

func TestUserWithoutRightsOnSessionsCanSend(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE USER shop PASSWORD 'secret'; GRANT CREATE ON SCHEMA public TO shop; REVOKE ALL ON pg_locks FROM public`)
	d := start(t, new(forwardtest.NoteStore), Options{URL: "postgres://shop:secret@" + s.Address + "/postgres", Table: "readings"})
	forwardtest.SendAll(t, d, readings(0, 10))
}

func TestSocketAndOptions(t *testing.T) {
	t.Parallel()
	s := pg.Start(t)
	s.SQL(`CREATE SCHEMA plant`)
	_, port, _ := strings.Cut(s.Address, ":")
	url := "postgres://postgres@/postgres?host=" + s.Path("") + "&port=" + port + "&options=-c%20search_path%3Dplant&application_name=till"
	forwardtest.SendAll(t, start(t, new(forwardtest.NoteStore), Options{URL: url, Table: "readings"}), readings(0, 10))
	requireEqual(t, s.SQL(`SELECT count(*) FROM plant.readings, pg_stat_activity WHERE application_name = 'till' AND client_addr IS NULL`), "10")
}

package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/pgtest"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	"github.com/sluicemq/sluice/upstream/postgres/pgtarget"
)

// A cuttingNetwork can lose the end of a request, and then keeps the server's side of its connection open.
type cuttingNetwork struct {
	sockets.Network
	t     *testing.T
	armed atomic.Bool
}

func (n *cuttingNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	n.t.Cleanup(func() { _ = c.Close() })
	return &cuttingConn{Conn: c, network: n}, nil
}

type cuttingConn struct {
	net.Conn
	network *cuttingNetwork
	cut     atomic.Bool
}

func (c *cuttingConn) Write(b []byte) (int, error) {
	if commit := strings.Index(string(b), "COMMIT"); commit >= 0 && strings.Contains(string(b), "unnest") && c.network.armed.Swap(false) {
		c.cut.Store(true)
		_, _ = c.Conn.Write(b[:commit])
		synctest.Wait() // until the server has the lock
	}
	if c.cut.Load() {
		return 0, errors.New("the link has failed")
	}
	return c.Conn.Write(b)
}

func (c *cuttingConn) Close() error {
	if c.cut.Load() {
		return c.SetReadDeadline(time.Now())
	}
	return c.Conn.Close()
}

func (c *cuttingConn) Read(b []byte) (int, error) {
	if c.cut.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Read(b)
}

// simulate runs a test in virtual time, with a server and a driver that has stored ten rows.
func simulate(t *testing.T, test func(t *testing.T, s *pgtest.Server, d *Driver, network *cuttingNetwork)) {
	fixture.Bubble(t, func(t *testing.T) {
		network := &cuttingNetwork{Network: memnet.New(), t: t}
		s := pgtest.Start(t, network)
		d := start(t, new(forwardtest.NoteStore), Options{URL: s.URL(), Table: "readings", Network: network})
		forwardtest.SendAll(t, d, readings(0, 10))
		test(t, s, d, network)
	})
}

func requireRows(t *testing.T, s *pgtest.Server, want []message.Message) {
	t.Helper()
	var bodies []string
	for _, row := range s.Rows() {
		bodies = append(bodies, string(row.Body))
	}
	requireEqual(t, bodies, forwardtest.Bodies(want)...)
}

func TestRequestThatIsCutOffBlocksNoCursor(t *testing.T) {
	simulate(t, func(t *testing.T, s *pgtest.Server, d *Driver, network *cuttingNetwork) {
		network.armed.Store(true)
		began := time.Now()
		forwardtest.SendAll(t, d, readings(10, 20))
		synctest.Wait() // until the server has seen each close
		if waited := time.Since(began); waited >= time.Second || s.Connections() != 1 {
			t.Errorf("waited for %v, and the server has %d sessions", waited, s.Connections())
		}
		requireRows(t, s, readings(0, 20))
	})
}

func TestLargeBatchKeepsItsOrderAroundRejectedMessages(t *testing.T) {
	simulate(t, func(t *testing.T, s *pgtest.Server, d *Driver, _ *cuttingNetwork) {
		const refused, undecodable, end = 100, maxRequestRows + 500, 3 * maxRequestRows
		ms := readings(0, end)
		ms[undecodable].SysFlag |= message.Compressed
		s.SetHook(func(_ string, rows []pgtest.Row) string {
			if slices.ContainsFunc(rows, func(r pgtest.Row) bool { return bytes.Equal(r.Body, ms[refused].Body) }) {
				return checkViolation
			}
			return ""
		})
		requireEqual(t, deliver(t, d, ms), refused, undecodable)
		requireRows(t, s, slices.Concat(ms[:refused], ms[refused+1:undecodable], ms[undecodable+1:]))
	})
}

func TestTableThatDisappearsIsLeftToARestore(t *testing.T) {
	for name, restored := range map[string]bool{"restored": true, "dropped permanently": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *pgtest.Server, d *Driver, network *cuttingNetwork) {
				load := s.Dump()
				pgtest.Start(t, network).Dump()(s)
				for range 2 {
					if cause := outage(t, d, readings(10, 20)); !strings.Contains(cause, "a restore may be running") {
						t.Error(cause)
					}
					time.Sleep(restoreWait / 2)
				}
				rest := forwardtest.Orders(0, readings(10, 20))
				if restored {
					load(s)
				} else {
					if _, err := forwardtest.Send(t.Context(), d, rest); !errors.Is(err, forward.ErrRestart) {
						t.Fatalf("got %v, want a loss", err)
					}
					d.Ledger().Resend(rest.Source, 0)
					forwardtest.SendAll(t, d, readings(0, 10))
				}
				forwardtest.SendAll(t, d, readings(10, 20))
				requireRows(t, s, readings(0, 20))
			})
		})
	}
}

func TestDatabaseFromBeforeAnEpochHasLostOnlyWhatItLacks(t *testing.T) {
	for name, idle := range map[string]bool{"idle": true, "sending": false} {
		for _, dumped := range []int{0, 6, 10, 15} {
			t.Run(fmt.Sprint(name, dumped), func(t *testing.T) {
				fixture.Bubble(t, func(t *testing.T) {
					network := memnet.New()
					s := pgtest.Start(t, network)
					d := start(t, new(forwardtest.NoteStore), Options{URL: s.URL(), Table: "readings", Network: network})
					if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(1, readings(0, 1))); err != nil { // creates the tables
						t.Fatal(err)
					}
					forwardtest.SendAll(t, d, readings(0, dumped))
					restore := s.Dump()
					forwardtest.SendAll(t, d, readings(dumped, 20))
					// The spool goes back to offset 10 twice, and each time gets other messages.
					forwardtest.SendAll(t, d, stamped(readings(10, 30), 1))
					forwardtest.SendAll(t, d, stamped(readings(10, 40), 2))
					restore(s)
					if idle {
						time.Sleep(2 * inspectionInterval)
					} else if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, readings(40, 41))); !errors.Is(err, forward.ErrRestart) {
						t.Fatalf("got %v, want a loss", err)
					}
					d.Ledger().Resend(forwardtest.Orders(0, nil).Source, 10)
					var got []string
					for _, r := range d.Stats().Ranges {
						got = append(got, fmt.Sprint(r.From, r.To, r.Unresolved))
					}
					want := []string{"10 40 false"}
					if dumped < 10 {
						want = slices.Insert(want, 0, fmt.Sprint(dumped, 10, true))
					}
					requireEqual(t, got, want...)
				})
			})
		}
	}
}

// stamped gives messages the born time of another history of their queue.
func stamped(ms []message.Message, born int64) []message.Message {
	for i := range ms {
		ms[i].BornTimestamp = born
	}
	return ms
}

func TestDeposedMasterSendsNothing(t *testing.T) {
	simulate(t, func(t *testing.T, s *pgtest.Server, _ *Driver, network *cuttingNetwork) {
		d, err := New(Options{URL: s.URL(), Table: "readings", Network: network})
		fixture.Must(t, err)
		d.UseLedger(forward.NewLedger(forward.LedgerOptions{Edge: "shop-1", Epoch: "epoch", Keeper: new(forwardtest.NoteStore), Fence: deposed{}}))
		forwardtest.Run(t, d)
		if cause := outage(t, d, readings(10, 20)); !strings.Contains(cause, "deposed") {
			t.Error(cause)
		}
		requireRows(t, s, readings(0, 10))
	})
}

type deposed struct{}

func (deposed) AfterClaim() error { return errors.New("deposed") }
func (deposed) BeforeSend() error { return nil }

func TestErrorOfTheCursorRejectsNoMessage(t *testing.T) {
	simulate(t, func(t *testing.T, s *pgtest.Server, d *Driver, _ *cuttingNetwork) {
		s.SetHook(func(sql string, _ []pgtest.Row) string {
			if strings.Contains(sql, pgtarget.CursorTable) {
				return "54000" // as before a wraparound of transaction ids
			}
			return ""
		})
		for range 2 { // at the advance, and at the opening
			if cause := outage(t, d, readings(10, 11)); !strings.Contains(cause, pgtarget.CursorTable) {
				t.Error(cause)
			}
		}
	})
}

func TestIdleSenderKeepsOneConnectionAndSendsLittle(t *testing.T) {
	simulate(t, func(t *testing.T, s *pgtest.Server, d *Driver, _ *cuttingNetwork) {
		var senders sync.WaitGroup
		for queue := 1; queue < 100; queue++ {
			senders.Go(func() {
				if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(queue, readings(0, 1))); err != nil {
					t.Error(err)
				}
			})
		}
		senders.Wait()
		synctest.Wait() // until the server has seen the end of the connections that asked for TLS
		if n := s.Connections(); n > maxConnections {
			t.Errorf("%d connections", n)
		}
		time.Sleep(2 * inspectionInterval)
		before := d.pool.link.Bytes()
		time.Sleep(time.Hour)
		if bytes := (d.pool.link.Bytes() - before) / 60; bytes > 1500 || s.Connections() != 1 {
			t.Errorf("%d bytes a minute on %d connections", bytes, s.Connections())
		}
	})
}

func TestEnvironmentChangesNoSetting(t *testing.T) {
	home := t.TempDir()
	fixture.WriteFile(t, filepath.Join(home, ".pgpass"), "*:*:*:*:other\n")
	fixture.Must(t, os.Mkdir(filepath.Join(home, ".postgresql"), 0o700))
	fixture.WriteFile(t, filepath.Join(home, ".postgresql", "root.crt"), "other")
	t.Setenv("HOME", home)
	for name := range strings.FieldsSeq("HOST PORT DATABASE USER PASSWORD PASSFILE APPNAME CONNECT_TIMEOUT SSLMODE SSLKEY SSLCERT SSLCERTMODE SSLSNI " +
		"SSLROOTCERT SSLPASSWORD SSLNEGOTIATION TARGETSESSIONATTRS SERVICEFILE TZ OPTIONS MINPROTOCOLVERSION MAXPROTOCOLVERSION CHANNELBINDING REQUIREAUTH") {
		t.Setenv("PG"+name, "other")
	}
	o := Options{URL: "postgres://u@db", Table: "readings"}
	d, err := New(o)
	fixture.Must(t, err)
	if c := d.pool.configFor(d.pool.url.Hosts[0], nil, d.pool.config.TLSConfig); c.Host != "db" || c.Port != 5432 || c.Database != "u" || c.User != "u" || *d.pool.password.Load() != "" ||
		c.TLSConfig != nil || len(c.Fallbacks) > 0 || len(c.RuntimeParams) != 2 || c.RuntimeParams["application_name"] != "sluice" {
		t.Errorf("%+v", c)
	}
	t.Setenv("PGSERVICE", "other")
	if _, err := New(o); err == nil || !strings.Contains(err.Error(), "PGSERVICE") {
		t.Errorf("got %v", err)
	}
}

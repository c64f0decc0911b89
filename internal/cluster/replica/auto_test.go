package replica

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

const arbiterAddress = "127.0.0.1:9879"

// An arbiter is a controller without Raft.
type arbiter struct {
	g        *group
	table    election.Table
	noQuorum atomic.Bool
	// keepSet delays the changes of the in-sync set, as a slow link from the master would.
	keepSet atomic.Bool
}

// withElectedGroup is withGroup for hosts with the role Auto.
func withElectedGroup(t *testing.T, n, minInSync int, test func(a *arbiter, g *group, hosts []*host)) {
	t.Helper()
	withGroup(t, n, minInSync, func(g *group, hosts []*host) {
		for _, h := range hosts {
			h.o.Role, h.o.Master, h.o.Controllers = Auto, "", []string{arbiterAddress}
		}
		a := &arbiter{g: g}
		elector := election.NewElector(election.Options{
			Table: &a.table, Timeout: 3 * time.Second, Cluster: func() (int, bool) { return 1, !a.noQuorum.Load() },
			Commit: func(r election.Record) error {
				if a.keepSet.Load() && r.InSync.Version != a.table.Get(r.Group).InSync.Version || !a.table.Put(r) {
					return errors.New("conflict")
				}
				return nil
			},
		})
		listener, err := g.network.Listen(arbiterAddress)
		must(g.t, err)
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { elector.Run(ctx) })
		running.Go(func() {
			sockets.Serve(ctx, listener, func(raw net.Conn) {
				defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
				if conn, err := (wire.Security{}).ServerStream(raw); err == nil {
					_, _ = io.ReadFull(conn, make([]byte, 1))
					elector.Serve(ctx, conn)
				}
				_ = raw.Close()
			})
		})
		time.Sleep(3 * time.Second) // a young controller waits for absent replicas
		test(a, g, hosts)
	})
}

func (a *arbiter) term() int64 { return a.table.Get("g").Term }

// settle waits until one of the hosts serves with the others in sync, and returns it and them.
func (a *arbiter) settle(hosts ...*host) (master *host, slaves []*host) {
	a.g.t.Helper()
	a.g.await("a master serves with the whole set", func() bool {
		record := a.table.Get("g")
		i := slices.IndexFunc(hosts, func(h *host) bool { st := h.Status(); return st.State == Serving && st.Term == record.Term })
		if i < 0 || len(record.InSync.Copies) != len(hosts) {
			return false
		}
		master, slaves = hosts[i], slices.Delete(slices.Clone(hosts), i, i+1)
		return true
	})
	a.g.awaitInSync(master, slaves...)
	return master, slaves
}

func within(t *testing.T, limit time.Duration, f func()) {
	t.Helper()
	began := time.Now()
	if f(); time.Since(began) > limit {
		t.Errorf("took %s of virtual time, want at most %s", time.Since(began), limit)
	}
}

func TestElectionAfterACrash(t *testing.T) {
	withElectedGroup(t, 3, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		sent := old.sendMany("a", 5)
		must(g.t, old.saveTable("saved"))
		old.cutPower()
		var master *host
		within(g.t, 500*time.Millisecond, func() { master, _ = a.settle(slaves...) })
		sent = append(sent, master.sendMany("b", 5)...)
		old.start()
		if next, _ := a.settle(h...); next != master || a.term() != 2 || old.table() != "saved" {
			g.t.Errorf("term %d, table %q", a.term(), old.table())
		}
		old.wantMessages(sent)
	})
}

func TestIsolatedMasterAcknowledgesNothingAndIsTruncated(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		sent := old.sendMany("a", 3)
		g.isolate(old)
		refused := make(chan error, 1)
		go func() { refused <- old.send("t", "uncommitted") }()
		within(g.t, 4*time.Second, func() { a.settle(slaves...) })
		sent = append(sent, slaves[0].sendMany("b", 3)...)
		if err := <-refused; err == nil {
			g.t.Error("the isolated master acknowledged a message")
		}
		old.awaitState(Waiting)
		g.heal()
		a.settle(h...)
		old.wantMessages(sent)
	})
}

func TestGroupWorksWithoutControllers(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		master, slaves := a.settle(h...)
		a.noQuorum.Store(true)
		time.Sleep(time.Minute)
		sent := master.sendMany("a", 3)
		if w := master.Status().Warnings; len(w) != 1 || !strings.Contains(w[0], "no fail-over is possible") {
			g.t.Errorf("warnings %q", w)
		}
		wantError(g.t, slaves[0].Promote(g.t.Context(), true), "majority of the controllers")

		// Without the controllers the slave cannot be removed, but it can return.
		slaves[0].stop()
		master.awaitState(Waiting)
		slaves[0].start()
		a.settle(h...)
		slaves[0].wantMessages(sent)
		if a.term() != 1 {
			g.t.Errorf("term %d", a.term())
		}
	})
}

func TestMasterThatLosesOnlyTheControllersStays(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		master, _ := a.settle(h...)
		g.block(master, &host{o: Options{Listen: arbiterAddress}})
		time.Sleep(time.Minute)
		if master.sendMany("a", 1); a.term() != 1 {
			g.t.Errorf("term %d", a.term())
		}
	})
}

func TestPromoteWaitsForTheConnectionToTheControllers(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		_, slaves := a.settle(h...)
		g.block(slaves[0], &host{o: Options{Listen: arbiterAddress}})
		g.await("the slave has lost the controllers", func() bool { return slaves[0].Status().Controllers.Leader == "" })
		g.heal()
		must(g.t, slaves[0].Promote(g.t.Context(), false))
		if master, _ := a.settle(h...); master != slaves[0] {
			g.t.Error("the master has not changed")
		}
	})
}

func TestStopAndPromoteHandOver(t *testing.T) {
	withElectedGroup(t, 3, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		old.atStop = func() { must(g.t, old.saveTable("last words")) }
		within(g.t, 500*time.Millisecond, func() {
			old.stop()
			if a.term() != 2 {
				g.t.Errorf("term %d when the master has stopped", a.term())
			}
			a.settle(slaves...)
		})
		if got := slaves[0].table(); got != "last words" {
			g.t.Errorf("table %q", got)
		}
		old.atStop = nil
		old.start()
		a.settle(h...)
		within(g.t, 500*time.Millisecond, func() {
			must(g.t, old.Promote(g.t.Context(), false))
			if master, _ := a.settle(h...); master != old || a.term() != 3 {
				g.t.Errorf("master %d in term %d", master.o.ID, a.term())
			}
		})
	})
}

func TestSlaveOutsideTheSetNeedsForce(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		slave := slaves[0]
		slave.stop()
		old.sendMany("alone", 3)
		old.cutPower()
		slave.start()
		time.Sleep(time.Minute)
		if st := slave.Status(); st.Role != Slave || st.Promotable || !strings.Contains(st.Problem, "promote --force") {
			g.t.Fatalf("%+v", st)
		}
		wantError(g.t, slave.Promote(g.t.Context(), false), "may lack acknowledged messages")
		must(g.t, slave.Promote(g.t.Context(), true))
		a.settle(slave)
		old.start()
		old.awaitState(Stopped) // only an operator discards its messages
	})
}

// The old master lists the slave. If it counted the wiped one, it would commit beside its successor's history.
func TestWipedSuccessorDoesNotReviveTheOldMaster(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		g.isolate(old)
		successor, _ := a.settle(slaves...)
		successor.cutPower()
		successor.wipe()
		g.heal()
		for _, h := range h {
			g.block(h, &host{o: Options{Listen: arbiterAddress}})
		}
		successor.start()
		for range 10 {
			if time.Sleep(3 * time.Second); old.send("t", "stale") == nil {
				g.t.Fatal("the deposed master acknowledged a message")
			}
		}
	})
}

func TestFailingDiskHandsOver(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		sent := old.sendMany("a", 3)
		old.fs.SetHook(func(faultfs.Op) *faultfs.Fault { return &faultfs.Fault{Err: syscall.EIO} })
		if old.send("t", "rejected") == nil {
			g.t.Fatal("a failing disk took a message")
		}
		within(g.t, time.Second, func() { a.settle(slaves...) })
		slaves[0].wantMessages(sent)
		old.cutPower()
	})
}

func TestSlaveRejoinsAfterAFailedFlush(t *testing.T) {
	withElectedGroup(t, 2, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		master, slaves := a.settle(h...)
		var failed atomic.Bool
		slaves[0].fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Sync && strings.Contains(op.Name, "commitlog") && !failed.Swap(true) {
				return &faultfs.Fault{Err: syscall.EIO}
			}
			return nil
		})
		_ = master.send("t", "delayed") // its wait may end with the suspension
		a.settle(h...)
		if slaves[0].wantMessages([]string{"delayed"}); !failed.Load() {
			g.t.Error("no flush has failed")
		}
	})
}

func TestLossFoundInRecoveryDisqualifies(t *testing.T) {
	withElectedGroup(t, 2, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		sent := old.sendMany("a", 20)
		slaves[0].stop()
		old.stop()
		segments, _ := filepath.Glob(filepath.Join(old.dir, "commitlog", "0*"))
		content, err := os.ReadFile(segments[0])
		must(g.t, err)
		clear(content[5000:])
		must(g.t, os.WriteFile(segments[0], content, 0o600))

		old.start()
		time.Sleep(time.Minute)
		if old.Status().Role != Slave {
			g.t.Fatal("the damaged replica was elected")
		}
		slaves[0].start()
		master, _ := a.settle(h...)
		master.wantMessages(sent)
	})
}

func TestManualPairBecomesElectedAndBack(t *testing.T) {
	withElectedGroup(t, 2, 2, func(a *arbiter, g *group, h []*host) {
		restart := func(first, second Role) {
			for i, role := range []Role{first, second} {
				h[i].stop()
				h[i].o.Role, h[i].o.Master = role, h[1].o.Listen
			}
			g.startAll()
		}
		restart(Slave, Master)
		g.awaitInSync(h[1], h[0])
		sent := h[1].sendMany("a", 3)
		restart(Auto, Auto)
		if master, _ := a.settle(h...); master != h[1] {
			g.t.Fatal("the slave was elected")
		}
		wantError(g.t, h[0].configure(func(s *Settings) { s.Role = Slave }), "needs a restart")
		sent = append(sent, h[1].sendMany("b", 3)...)

		restart(Slave, Master)
		g.awaitInSync(h[1], h[0])
		must(g.t, h[0].Promote(g.t.Context(), false))
		g.awaitInSync(h[0], h[1])
		sent = append(sent, h[0].sendMany("c", 3)...)
		restart(Auto, Auto)
		master, _ := a.settle(h...)
		master.wantMessages(sent)
	})
}

func TestControllersThatLostTheirStateAdoptTheGroup(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, _ := a.settle(h...)
		sent := old.sendMany("a", 3)
		a.table.Restore(nil)
		synctest.Wait()
		master, slaves := a.settle(h...)
		if slaves[0].wantMessages(sent); master != old || a.term() != 2 {
			g.t.Errorf("master %d in term %d", master.o.ID, a.term())
		}
	})
}

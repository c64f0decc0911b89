package replica

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

func TestPlannedSwitchLosesNothing(t *testing.T) {
	fixture.Slow(t)
	setRole := func(h *host, role Role) { must(h.g.t, h.configure(func(s *Settings) { s.Role = role })) }
	switches := map[string]func(old, next *host){
		"promote":        func(_, next *host) { must(next.g.t, next.Promote(next.g.t.Context(), false)) },
		"slave first":    func(old, next *host) { setRole(next, Master); setRole(old, Slave) },
		"master first":   func(old, next *host) { setRole(old, Slave); setRole(next, Master) },
		"restart of one": func(_, next *host) { next.stop(); next.o.Role = Master; next.start() },
		"restart of both": func(old, next *host) {
			old.stop()
			next.stop()
			old.o.Role, next.o.Role = Slave, Master
			old.start()
			next.start()
		},
	}
	for name, change := range switches {
		for mode, async := range map[string]bool{"sync": false, "async": true} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				withGroup(t, 2, 1, func(g *group, h []*host) {
					h[0].o.Async, h[1].o.Async = async, async
					g.startAll()
					h[0].awaitState(Serving)
					h[1].awaitState(Following)
					sent := h[0].sendMany("a", 80)
					must(g.t, h[0].saveTable("last"))
					change(h[0], h[1])
					h[1].awaitState(Serving)
					h[1].wantMessages(sent)
					h[0].awaitState(Following)
					if st := h[1].Status(); st.Term != 2 || h[1].table() != "last" {
						g.t.Errorf("table %q, status %+v", h[1].table(), st)
					}

					h[0].stop()
					h[1].stop()
					g.startAll()
					h[1].awaitState(Serving)
					h[0].awaitState(Following)
				})
			})
		}
	}
}

func TestReturningMasterDropsItsUncommittedTail(t *testing.T) {
	withGroup(t, 2, 2, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		sent := h[0].sendMany("a", 5)
		must(g.t, h[0].saveTable("committed"))
		g.isolate(h[0])
		go func() { _ = h[0].saveTable("uncommitted") }()
		wantError(g.t, h[0].send("t", "uncommitted"), "deadline")
		h[0].cutPower()
		g.heal()

		must(g.t, h[1].Promote(g.t.Context(), false))
		must(g.t, h[1].configure(func(s *Settings) { s.MinInSync = 1 }))
		h[1].awaitState(Serving)
		sent = append(sent, h[1].sendMany("b", 5)...)
		h[0].start()
		g.awaitInSync(h[1], h[0])
		h[0].wantMessages(sent)
		kept, _ := filepath.Glob(filepath.Join(h[0].dir, "quarantine", "truncated-*"))
		if len(kept) != 1 || h[0].table() != "committed" {
			g.t.Errorf("quarantine %v, table %q", kept, h[0].table())
		}
	})
}

func TestIsolatedMasterIsFenced(t *testing.T) {
	withGroup(t, 3, 2, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1], h[2])
		sent := h[0].sendMany("a", 5)
		g.isolate(h[0])
		must(g.t, h[2].Promote(g.t.Context(), false))
		g.awaitInSync(h[2], h[1])
		sent = append(sent, h[2].sendMany("b", 5)...)
		if err := h[0].send("t", "stale"); err == nil {
			g.t.Fatal("the isolated master acknowledged a message")
		}
		g.heal()
		g.awaitInSync(h[2], h[0], h[1])
		h[0].wantMessages(sent)
	})
}

func TestOnlyAnOperatorDiscardsCommittedMessages(t *testing.T) {
	fixture.Slow(t)
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		shared := h[0].sendMany("a", 5)
		h[1].stop()
		own := h[0].sendMany("alone", 5)
		h[0].cutPower()
		h[1].start()
		wantError(g.t, h[1].Resync(g.t.Context()), "nothing was discarded")
		wantError(g.t, h[1].Promote(g.t.Context(), false), "may lack acknowledged messages")
		wantError(g.t, h[1].Check(g.t.Context(), Settings{Role: Master, MinInSync: 1}), "--force")
		must(g.t, h[1].Promote(g.t.Context(), true))
		h[1].awaitState(Serving)
		later := h[1].sendMany("b", 2)

		h[0].start()
		h[0].awaitState(Stopped)
		time.Sleep(time.Minute)
		if st := h[0].Status(); !strings.Contains(st.Problem, "resync") || st.End < int64(1000*len(shared)+1000*len(own)) {
			g.t.Fatalf("the diverged replica: %+v", st)
		}
		wantError(g.t, h[1].Resync(g.t.Context()), "is the master")
		must(g.t, h[0].Resync(g.t.Context()))
		g.awaitInSync(h[1], h[0])
		h[0].wantMessages(append(shared, later...))
	})
}

func TestWipedMasterStepsDown(t *testing.T) {
	withGroup(t, 2, 2, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		sent := h[0].sendMany("a", 5)
		must(g.t, h[0].saveTable("kept"))
		h[0].cutPower()
		h[0].wipe()
		h[0].start()
		g.await("the empty master has stepped down", func() bool { return h[0].Status().Role == Slave })
		wantError(g.t, h[0].Promote(g.t.Context(), false), "promote that one")
		must(g.t, h[1].Promote(g.t.Context(), false))
		g.awaitInSync(h[1], h[0])
		h[0].wantMessages(sent)
		if got := h[0].table(); got != "kept" {
			g.t.Errorf("table %q", got)
		}
	})
}

func TestSlaveWithLessThanAnotherIsNotPromoted(t *testing.T) {
	withGroup(t, 3, 2, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1], h[2])
		g.isolate(h[1])
		sent := h[0].sendMany("a", 5)
		h[0].cutPower()
		g.heal()
		wantError(g.t, h[1].Promote(g.t.Context(), false), h[2].o.Listen, "promote that one")
		must(g.t, h[2].Promote(g.t.Context(), false))
		g.awaitInSync(h[2], h[1])
		h[1].wantMessages(sent)
	})
}

func TestSwitchesWithoutWrites(t *testing.T) {
	fixture.Slow(t)
	withGroup(t, 2, 2, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		for i := range 10 {
			next, old := h[(i+1)%2], h[i%2]
			must(g.t, next.Promote(g.t.Context(), false))
			g.awaitInSync(next, old)
		}
		if term := h[0].Status().Term; term != 11 {
			g.t.Errorf("term %d", term)
		}
	})
}

func TestStoreChangedWithoutReplicationIsNoticed(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		h[0].sendMany("a", 2)
		h[1].stop()
		h[0].sendMany("b", 5)

		o := h[1].o.Store
		o.Dir = h[1].dir
		must(g.t, Recover(segment.OS(), o.Dir))
		sp, err := spool.Open(o)
		must(g.t, err)
		must(g.t, Detach(segment.OS(), o.Dir, sp.End()))
		var b spool.Batch
		_, err = b.Add(sp.Queue("t", 0), &message.Message{Topic: "t", Body: []byte("own")})
		must(g.t, err)
		must(g.t, sp.Append(&b))
		must(g.t, sp.Flush(g.t.Context()))
		must(g.t, sp.Close())

		h[1].start()
		h[1].awaitState(Stopped)
	})
}

func TestDamagedMetadataStopsTheStart(t *testing.T) {
	withGroup(t, 1, 1, func(g *group, h []*host) {
		g.startAll()
		h[0].awaitState(Serving)
		h[0].stop()
		must(g.t, os.WriteFile(filepath.Join(h[0].dir, metaFileName), []byte("{"), 0o600))
		_, err := h[0].open()
		wantError(g.t, err, metaFileName)
	})
}

func TestSlaveWithOlderStateFilesIsNotPromoted(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		h[0].sendMany("a", 3)
		g.isolate(h[1])
		must(g.t, h[0].saveTable("saved alone"))
		must(g.t, h[0].configure(func(s *Settings) { s.Role = Slave }))
		g.heal()
		wantError(g.t, h[1].Promote(g.t.Context(), false), "continued without this slave")
		must(g.t, h[0].Promote(g.t.Context(), false))
		g.awaitInSync(h[0], h[1])
		if got := h[1].table(); got != "saved alone" {
			g.t.Errorf("table %q", got)
		}
	})
}

func TestSlaveReplacesItsEarlierConnection(t *testing.T) {
	withGroup(t, 2, 2, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		hello := h[1].hello()
		hello.Follow = true
		conn, _, err := h[1].dial(g.t.Context(), h[0].Addr(), hello)
		must(g.t, err)
		defer conn.Close()
		_, err = conn.Expect(wire.Tombstones, maxControlFrame)
		must(g.t, err)
		g.awaitInSync(h[0], h[1])
	})
}

func TestLoweredMinInSyncIsAWarning(t *testing.T) {
	withGroup(t, 2, 2, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		for _, c := range []struct{ minInSync, warnings int }{{1, 1}, {2, 0}} {
			must(g.t, h[0].configure(func(s *Settings) { s.MinInSync = c.minInSync }))
			if got := h[0].Status().Warnings; len(got) != c.warnings {
				g.t.Errorf("min_in_sync %d: %q", c.minInSync, got)
			}
		}
	})
}

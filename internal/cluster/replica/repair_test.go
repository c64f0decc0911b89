package replica

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool"
)

func (h *host) logFiles() []string {
	files, _ := filepath.Glob(filepath.Join(h.dir, "commitlog", "0*"))
	return files
}

// flip damages the byte at a distance from the start of a message's body.
func (h *host) flip(body string, distance int) {
	h.g.t.Helper()
	for _, name := range h.logFiles() {
		content, err := os.ReadFile(name)
		must(h.g.t, err)
		if at := bytes.Index(content, []byte(body+" ")); at >= 0 {
			file, err := os.OpenFile(name, os.O_WRONLY, 0)
			must(h.g.t, err)
			_, err = file.WriteAt([]byte{content[at+distance] ^ 1}, int64(at+distance))
			must(h.g.t, err)
			must(h.g.t, file.Close())
			return
		}
	}
	h.g.t.Fatalf("host %d does not have %q", h.o.ID, body)
}

// toSizeField is the distance from a body to the first byte of its record.
const toSizeField = -88

func (h *host) spool() *spool.Spool { return h.store.Load().spool }

// awaitWhole waits until the host's files have all bodies, and checks that nothing is left of the damage.
func (h *host) awaitWhole(bodies []string) {
	h.g.t.Helper()
	time.Sleep(time.Second)
	h.g.await("the log is repaired", func() bool { return h.spool().Lacks() == "" })
	var content []byte
	for _, name := range h.logFiles() {
		part, err := os.ReadFile(name)
		must(h.g.t, err)
		content = append(content, part...)
	}
	if i := slices.IndexFunc(bodies, func(body string) bool { return !bytes.Contains(content, []byte(body+" ")) }); i >= 0 {
		h.g.t.Fatalf("the log of host %d lacks %q", h.o.ID, bodies[i])
	}
	h.wantMessages(bodies)
	if problems, losses := h.spool().Problems(), h.spool().Losses(); len(problems)+len(losses) > 0 {
		h.g.t.Errorf("host %d has the problems %v and the losses %v", h.o.ID, problems, losses)
	}
}

func TestReaderWaitsForTheRepair(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		sent := h[0].sendMany("a", 70)
		for i, victim := range h {
			victim.flip(sent[10+i], 0)
			victim.flip(sent[20+i], toSizeField)
			victim.flip(sent[68+i], 0)
			victim.wantMessages(sent)
			victim.awaitWhole(sent)
		}
	})
}

func TestScrubRepairsWhatNobodyReads(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		sent := h[0].sendMany("a", 70)
		time.Sleep(time.Second)
		h[0].flip(sent[3], 0)
		h[1].flip(sent[4], 0)
		time.Sleep(11 * time.Second)
		h[0].awaitWhole(sent)
		h[1].awaitWhole(sent)
	})
}

func TestNewSlaveGetsNoDamage(t *testing.T) {
	withGroup(t, 3, 1, func(g *group, h []*host) {
		h[0].start()
		h[1].start()
		g.awaitInSync(h[0], h[1])
		sent := h[0].sendMany("a", 10)
		h[0].flip(sent[0], 0)
		h[2].start()
		g.awaitInSync(h[0], h[1], h[2])
		h[2].awaitWhole(sent)
		h[0].awaitWhole(sent)
	})
}

func TestHolesAreRepairedWhenTheOnlyGoodCopyReturns(t *testing.T) {
	fixture.Slow(t)
	withGroup(t, 3, 1, func(g *group, h []*host) {
		h[0].start()
		h[1].start()
		g.awaitInSync(h[0], h[1])
		sent := h[0].sendMany("a", 190)
		h[1].stop()
		h[0].stop()
		h[0].flip(sent[10], 0)
		must(g.t, os.Remove(h[0].logFiles()[1]))
		h[0].start()
		h[2].start()
		g.awaitInSync(h[0], h[2])
		time.Sleep(20 * time.Second)
		h[2].cutPower()
		h[2].start()
		for _, lacking := range []*host{h[0], h[2]} {
			if lacking.spool().Lacks() == "" || len(lacking.spool().Problems()) == 0 {
				g.t.Fatalf("host %d reports no damage", lacking.o.ID)
			}
		}
		g.awaitInSync(h[0], h[2])
		time.Sleep(20 * time.Second)

		h[1].start()
		h[0].awaitWhole(sent)
		g.await("the new slave is repaired", func() bool { return h[2].spool().Lacks() == "" })
		h[2].wantMessages(sent)
	})
}

// The damaged record is the last of its queue, so a new message would get its offset.
func TestMasterWaitsForRecordsWithUnknownQueueOffsets(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		sent := h[0].sendMany("a", 5)
		must(g.t, h[0].send("other", "intact"))
		h[1].stop()
		h[0].stop()
		h[0].flip(sent[4], 0)
		must(g.t, os.RemoveAll(filepath.Join(h[0].dir, "queues")))
		for range 2 { // the second start finds queues
			h[0].start()
			time.Sleep(time.Minute)
			if st := h[0].Status(); st.State != Waiting || !strings.Contains(st.Problem, "queue offsets are unknown") {
				g.t.Fatalf("the master is %s: %s", st.State, st.Problem)
			}
			h[0].stop()
		}
		g.startAll()
		g.awaitInSync(h[0], h[1])
		sent = append(sent, h[0].sendMany("b", 2)...)
		h[0].awaitWhole(sent)
		h[1].awaitWhole(sent)
	})
}

func TestDamageEverywhereBecomesALoss(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		master, slaves := a.settle(h...)
		sent := master.sendMany("a", 5)
		time.Sleep(time.Second)
		for _, victim := range h {
			victim.flip(sent[2], 0)
		}
		time.Sleep(30 * time.Second)
		for _, victim := range h {
			if report := victim.elections.report(); report.Lacks != "" || !report.Damaged || len(victim.spool().Losses()) != 1 {
				g.t.Errorf("report %+v, losses %v", report, victim.spool().Losses())
			}
		}
		master.cutPower()
		a.settle(slaves[0])
		slaves[0].wantMessages(slices.Delete(sent, 2, 3))
	})
}

func TestLostSegmentsAreFetchedAgain(t *testing.T) {
	fixture.Slow(t)
	for name, lose := range map[string]func(files []string) error{
		"first":     func(files []string) error { return os.Remove(files[0]) },
		"middle":    func(files []string) error { return os.Remove(files[1]) },
		"truncated": func(files []string) error { return os.Truncate(files[1], 5000) },
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 2, 1, func(g *group, h []*host) {
				g.startAll()
				g.awaitInSync(h[0], h[1])
				sent := h[0].sendMany("a", 130)
				for _, victim := range h {
					victim.stop()
					must(g.t, lose(victim.logFiles()))
					victim.start()
					g.awaitInSync(h[0], h[1])
					h[0].awaitWhole(sent)
					h[1].awaitWhole(sent)
				}
			})
		})
	}
}

func TestLostEndIsNoLossIfTheMasterHasIt(t *testing.T) {
	withElectedGroup(t, 2, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, _ := a.settle(h...)
		sent := old.sendMany("a", 20)
		time.Sleep(2 * time.Second)
		old.stop()
		must(g.t, os.Truncate(old.logFiles()[0], 5000))
		old.start()
		a.settle(h...)
		old.awaitWhole(sent)
	})
}

func TestRunningMasterThatLosesItsFirstSegmentGetsItBack(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, _ := a.settle(h...)
		sent := old.sendMany("a", 70)
		must(g.t, os.Remove(old.logFiles()[0]))
		time.Sleep(30 * time.Second)
		a.settle(h...)
		h[0].awaitWhole(sent)
		h[1].awaitWhole(sent)
	})
}

func TestLostRetainedRecordsComeWithASeed(t *testing.T) {
	fixture.Slow(t)
	withGroup(t, 2, 1, func(g *group, h []*host) {
		for _, host := range h {
			host.o.Store.KeepUnread, host.o.Store.MaxBytes = true, 4*64<<10
		}
		g.startAll()
		g.awaitInSync(h[0], h[1])
		_, err := h[0].spool().Cursor("c", h[0].spool().Queue("kept", 0), 0)
		must(g.t, err)
		must(g.t, h[0].send("kept", "backlog"))
		for range 6 {
			h[0].sendMany("a", 50)
			time.Sleep(3 * time.Second)
		}
		wantBacklog := func(master, slave *host) {
			g.t.Helper()
			g.awaitInSync(master, slave)
			for _, host := range h {
				if _, got := host.messages("kept"); !slices.Equal(got, []string{"backlog"}) || len(host.spool().Problems()) > 0 {
					g.t.Fatalf("host %d has %q and the problems %v", host.o.ID, got, host.spool().Problems())
				}
			}
		}
		retained, _ := filepath.Glob(filepath.Join(h[1].dir, "held", "0*"))
		must(g.t, os.WriteFile(retained[0], make([]byte, 4096), 0o600))
		time.Sleep(15 * time.Second) // for the scrub
		wantBacklog(h[0], h[1])

		h[0].stop()
		must(g.t, os.RemoveAll(filepath.Join(h[0].dir, "held")))
		h[0].start()
		wantError(g.t, h[0].Promote(g.t.Context(), false), "has lost", "held/")
		must(g.t, h[1].Promote(g.t.Context(), false))
		wantBacklog(h[1], h[0])
	})
}

package replica

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// saveProvedTable saves two versions of a table that the manifest lists, and returns the content of its file.
func (h *host) saveProvedTable() string {
	t := h.g.t
	t.Helper()
	s, err := h.running()
	must(t, err)
	path := filepath.Join(h.dir, tableName)
	must(t, s.FS.MkdirAll(filepath.Dir(path)))
	file := state.NewFile(s.FS, path, nil)
	for _, text := range []string{`{"topics":"older"}`, `{"topics":"newer"}`} {
		must(t, file.Save(state.Bytes([]byte(text))))
	}
	synctest.Wait()
	return h.table()
}

func (h *host) loseConfig() { must(h.g.t, h.fs.RemoveAll(filepath.Join(h.dir, "config"))) }

func (h *host) awaitTable(want string) {
	h.g.t.Helper()
	h.g.await("the table is back", func() bool { return h.table() == want && h.lacks() == "" })
}

func TestStoppedSlaveNoticesLostState(t *testing.T) {
	fixture.Slow(t)
	for name, lose := range map[string]func(path string) error{
		"deleted":   os.Remove,
		"emptied":   func(path string) error { return os.Truncate(path, 0) },
		"truncated": func(path string) error { return os.Truncate(path, 60) },
		"older":     func(path string) error { return os.Rename(path+".bak", path) },
		"damaged": func(path string) error {
			text, _ := os.ReadFile(path)
			return os.WriteFile(path, []byte(strings.Replace(string(text), "newer", "never", 1)), 0o600)
		},
		"without its manifest": func(path string) error { return os.Remove(filepath.Join(path, "../../manifest")) },
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 2, 2, func(g *group, hosts []*host) {
				master, slave := hosts[0], hosts[1]
				g.startAll()
				g.awaitInSync(master, slave)
				want := master.saveProvedTable()
				master.stop()
				slave.stop()
				must(g.t, lose(filepath.Join(slave.dir, tableName)))
				for range 2 {
					slave.stop()
					slave.start()
					wantError(g.t, slave.Promote(g.t.Context(), false), "has lost", "--force")
				}
				master.start()
				slave.awaitTable(want)
			})
		})
	}
}

func TestRunningSlaveCopiesLostStateAgain(t *testing.T) {
	withGroup(t, 2, 2, func(g *group, hosts []*host) {
		master, slave := hosts[0], hosts[1]
		g.startAll()
		g.awaitInSync(master, slave)
		want := master.saveProvedTable()
		slave.loseConfig()
		slave.awaitTable(want)
		g.awaitInSync(master, slave)
		master.stop()
		slave.loseConfig()
		wantError(g.t, slave.Promote(g.t.Context(), false), "has lost the state file "+tableName)
	})
}

func TestManualMasterWithLostStateStepsDown(t *testing.T) {
	for _, forced := range []bool{false, true} {
		withGroup(t, 2, 1, func(g *group, hosts []*host) {
			master, slave := hosts[0], hosts[1]
			g.startAll()
			g.awaitInSync(master, slave)
			want := master.saveProvedTable()
			master.stop()
			master.loseConfig()
			master.start()
			master.awaitState(Searching)
			if forced {
				want, master, slave = "", slave, master
			}
			must(g.t, slave.Promote(g.t.Context(), forced))
			g.awaitInSync(slave, master)
			time.Sleep(2 * verifyInterval)
			master.awaitTable(want)
			slave.stop() // an accepted loss is not found again
			slave.start()
			g.awaitInSync(slave, master)
		})
	}
}

func TestRunningMasterDoesNotPassOnLostState(t *testing.T) {
	withGroup(t, 3, 2, func(g *group, hosts []*host) {
		master, slave, joining := hosts[0], hosts[1], hosts[2]
		g.startAll()
		g.awaitInSync(master, slave, joining)
		want := master.saveProvedTable()
		joining.stop()
		master.loseConfig()
		joining.start()
		time.Sleep(2 * verifyInterval)
		if warnings := strings.Join(master.Status().Warnings, "\n"); joining.table() != want || !strings.Contains(warnings, "has lost") {
			g.t.Fatalf("the slave has %q, and the master warns %q", joining.table(), warnings)
		}
		must(g.t, slave.Promote(g.t.Context(), false))
		g.awaitInSync(slave, master, joining)
		if master.table() != want || master.lacks() != "" {
			g.t.Errorf("the former master has %q, and lacks %q", master.table(), master.lacks())
		}
	})
}

func TestElectedMasterWithLostStateHandsOver(t *testing.T) {
	withElectedGroup(t, 3, 2, func(a *arbiter, g *group, hosts []*host) {
		g.startAll()
		master, _ := a.settle(hosts...)
		want := master.saveProvedTable()
		master.loseConfig()
		master.awaitTable(want)
	})
}

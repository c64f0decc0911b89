package fleet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/observe/metrics/exposition"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

var site = Peer{Addr: netip.MustParseAddr("192.0.2.7")}

func mustReport(t *testing.T, table *Table, r Report, from Peer) {
	t.Helper()
	if err := table.Report(r, from); err != nil {
		t.Fatal(err)
	}
}

func options(dir string) Options {
	return Options{FS: segment.OS(), Path: filepath.Join(dir, "edges.json"), Logger: slog.New(slog.DiscardHandler)}
}

func states(edges []Edge) string {
	var words []string
	for _, e := range edges {
		words = append(words, e.ID+":"+string(e.State))
	}
	return strings.Join(words, " ")
}

func wantStates(t *testing.T, table *Table, want string) {
	t.Helper()
	if got := states(table.List()); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStatesFollowContactsAndReports(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		table := Open(options(t.TempDir()))
		table.Touch("old", site)
		mustReport(t, table, plant7, site)
		mustReport(t, table, Report{Edge: "satellite", Figures: Figures{Interval: time.Hour}}, site)
		time.Sleep(3 * time.Minute)
		wantStates(t, table, "old:unreported plant7:online satellite:online")
		time.Sleep(time.Second)
		wantStates(t, table, "old:unreported plant7:quiet satellite:online")
		time.Sleep(2 * time.Minute)
		table.Touch("plant7", site)
		wantStates(t, table, "old:quiet plant7:unreported satellite:online")
	})
}

func TestACrashKeepsQuietEdgesAndGivesOthersTimeToReturn(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		table := Open(options(dir))
		var running sync.WaitGroup
		running.Go(func() { table.Run(t.Context()) })
		t.Cleanup(running.Wait)
		table.Touch("gone", site)
		for range 30 {
			mustReport(t, table, plant7, site)
			time.Sleep(time.Minute)
		}
		after := Open(options(dir))
		wantStates(t, after, "gone:quiet plant7:unreported")
		if e := after.List(); e[0].Silent != 30*time.Minute || e[0].Address != site.Addr.String() || *e[1].Figures != plant7.Figures {
			t.Errorf("got %+v", e)
		}
		time.Sleep(4 * time.Minute)
		wantStates(t, after, "gone:quiet plant7:quiet")
	})
}

func TestAPowerCutLeavesTheOldOrTheNewList(t *testing.T) {
	dir, random := t.TempDir(), rand.New(rand.NewPCG(1, 2))
	fsys, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	o := options(dir)
	o.FS = fsys
	table := Open(o)
	table.Touch("a", site)
	table.Touch("b", site)
	if err := table.saver.Save(); err != nil {
		t.Fatal(err)
	}
	afterCut := func() *Table {
		image := filepath.Join(t.TempDir(), "image")
		if err := fsys.Crash(random, image); err != nil {
			t.Fatal(err)
		}
		return Open(options(image))
	}
	fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if got := states(afterCut().List()); got != "a:unreported b:unreported" && got != "a:unreported" {
			t.Errorf("before %+v: %q", op, got)
		}
		return nil
	})
	if found, err := table.Forget("b"); !found || err != nil {
		t.Fatal(found, err)
	}
	wantStates(t, afterCut(), "a:unreported")
}

func TestAFailedSaveIsLoggedOnceAndRepeated(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		fsys, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		o := options(dir)
		o.FS, o.Logger = fsys, slog.New(slog.NewTextHandler(&log, nil))
		table := Open(o)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go table.Run(ctx)
		fsys.SetHook(func(faultfs.Op) *faultfs.Fault { return &faultfs.Fault{Err: syscall.ENOSPC} })
		table.Touch("a", site)
		synctest.Sleep(time.Hour)
		wantStates(t, table, "a:quiet")
		if n := strings.Count(log.String(), "cannot save the list of edges;"); n != 1 {
			t.Errorf("%d warnings: %s", n, &log)
		}
		fsys.SetHook(nil)
		synctest.Sleep(saveInterval)
		wantStates(t, Open(options(dir)), "a:quiet")
	})
}

func TestADamagedFileStartsAnEmptyList(t *testing.T) {
	o := options(t.TempDir())
	if err := os.WriteFile(o.Path, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	table := Open(o)
	table.Touch("a", site)
	if err := table.saver.Save(); err != nil {
		t.Fatal(err)
	}
	wantStates(t, Open(o), "a:unreported")
}

func TestAFullTableKeepsItsEdges(t *testing.T) {
	o := options(t.TempDir())
	o.MaxEdges = 1
	table := Open(o)
	connection := table.Tracker()
	connection.Touch("a", time.Now(), func() Peer { return site })
	if !errors.Is(table.Report(plant7, site), ErrFull) || table.Unlisted() != 1 {
		t.Errorf("a second edge was added; %d unlisted", table.Unlisted())
	}
	if _, err := table.Forget("a"); err != nil {
		t.Fatal(err)
	}
	connection.Touch("a", time.Now(), func() Peer { return site })
	wantStates(t, table, "a:unreported")
}

func largeTable(t *testing.T) *Table {
	table := Open(options(t.TempDir()))
	for i := range 2500 {
		mustReport(t, table, Report{Edge: fmt.Sprintf("e%04d", i), Figures: Figures{Backlog: int64(i), OldestAge: time.Duration(i) * time.Second}}, site)
	}
	return table
}

func TestListingFetchesAllPages(t *testing.T) {
	table, pages := largeTable(t), 0
	edges, err := Caller(func(_ context.Context, req *protocol.Command) (*protocol.Command, error) {
		after, _ := req.Fields.Get(FieldAfter)
		pages++
		return protocol.NewJSONResponse(nil, new(PageAfter(table.List(), string(after))))
	}).List(t.Context())
	if err != nil || pages != 3 || states(edges) != states(table.List()) {
		t.Errorf("%d edges in %d pages, %v", len(edges), pages, err)
	}
}

func scrape(t *testing.T, table *Table) string {
	t.Helper()
	var text strings.Builder
	if err := exposition.Write(&text, table.Collect); err != nil {
		t.Fatal(err)
	}
	return text.String()
}

func TestMetricsNameOnlyTheWorstEdges(t *testing.T) {
	text := scrape(t, largeTable(t))
	for _, line := range []string{
		`sluice_fleet_edges{state="online"} 2500`, `sluice_fleet_oldest_age_seconds 2499`, `sluice_fleet_backlog_messages 3.12375e+06`,
		`sluice_fleet_edge_backlog_messages{edge="e2480"} 2480`, `sluice_fleet_gaps 0`,
	} {
		if !strings.Contains(text, line+"\n") {
			t.Errorf("no %s in\n%s", line, text)
		}
	}
	if n := strings.Count(text, "{edge="); n != 2*worstEdges {
		t.Errorf("%d series name an edge", n)
	}
}

func TestMetricsCountEdgesByTheMostCommonVersions(t *testing.T) {
	table := Open(options(t.TempDir()))
	for i := range 30 {
		mustReport(t, table, Report{Edge: fmt.Sprint("e", i), Figures: Figures{Version: fmt.Sprint("0.0.", min(i, 24))}}, site)
	}
	text := scrape(t, table)
	for _, line := range []string{`sluice_fleet_version_edges{version="0.0.24"} 6`, `sluice_fleet_version_edges{version="other"} 5`} {
		if !strings.Contains(text, line+"\n") {
			t.Errorf("no %s in\n%s", line, text)
		}
	}
}

func TestMergeTakesTheLatestOfEachBroker(t *testing.T) {
	got := Merge(
		[]Edge{{ID: "a", State: Quiet, Silent: time.Hour, Figures: &Figures{Backlog: 9}, ReportAge: time.Hour, LossAge: time.Hour}, {ID: "c", State: Quiet}},
		[]Edge{{ID: "a", State: Online, Silent: time.Minute, Figures: &Figures{Backlog: 1}, ReportAge: time.Minute}},
		[]Edge{{ID: "a", State: Unreported, Silent: time.Second}, {ID: "b", State: Unreported}},
	)
	if states(got) != "a:online b:unreported c:quiet" || got[0].Silent != time.Second || got[0].Backlog != 1 || got[0].LossAge != time.Hour {
		t.Errorf("got %+v", got)
	}
}

func TestAnIdBelongsToItsUserUntilItIsForgotten(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		table, owner, other := Open(options(dir)), Peer{site.Addr, "seven"}, Peer{netip.IPv6Loopback(), "eight"}
		mustReport(t, table, plant7, owner)
		if err := table.saver.Save(); err != nil {
			t.Fatal(err)
		}
		o := options(dir)
		o.Access = owners{}
		table = Open(o)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		table.Run(ctx)
		connection := table.Tracker()
		for range 2 {
			connection.Touch("plant7", time.Now(), func() Peer { return other })
		}
		table.Touch("plant7", other)
		table.KeepSession(t.Context(), KeepAlive{Edge: "plant7"}, other)
		if err := table.Report(Report{Edge: "plant7"}, other); !errors.Is(err, ErrOtherUser) {
			t.Errorf("another user's report: %v", err)
		}
		if e := table.List()[0]; e.State != Quiet || e.Address != site.Addr.String() || *e.Figures != plant7.Figures || e.RejectedUser != "eight" {
			t.Errorf("listed as %+v", e)
		}
		if _, err := table.Forget("plant7"); err != nil {
			t.Fatal(err)
		}
		mustReport(t, table, plant7, other)
		mustReport(t, table, plant7, site) // the edge has enrolled, and signs no more
		if e := table.List()[0]; e.User != "" || e.RejectedUser != "" {
			t.Errorf("listed as %+v", e)
		}
	})
}

package fleet

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// connect opens a session and reports on it, as an idle edge does. It returns the function that closes the session.
func connect(t *testing.T, table *Table, id string) (closeSession func(stopping bool)) {
	t.Helper()
	session, cancel := context.WithCancel(t.Context())
	table.KeepSession(session, KeepAlive{Edge: id}, site)
	mustReport(t, table, Report{Edge: id, Figures: Figures{Interval: IdleInterval}}, site)
	return func(stopping bool) {
		table.KeepSession(session, KeepAlive{Edge: id, Stopping: stopping}, site)
		table.KeepSession(session, KeepAlive{Edge: id}, site) // a downlink that ends asks for no more pings
		cancel()
		synctest.Wait()
	}
}

func TestAClosedSessionShowsAfterTheGraceAndThenBecomesQuiet(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		table := Open(options(t.TempDir()))
		connect(t, table, "killed")(false)
		connect(t, table, "serviced")(true)
		connect(t, table, "restarted")(true)
		deposed := connect(t, table, "pair")
		connect(t, table, "pair")
		deposed(true)
		mustReport(t, table, Report{Edge: "without-sessions", Figures: Figures{Interval: IdleInterval}}, site)
		time.Sleep(reconnectGrace - time.Second)
		wantStates(t, table, "killed:online pair:online restarted:online serviced:online without-sessions:online")
		restarted := connect(t, table, "restarted")
		time.Sleep(time.Second)
		wantStates(t, table, "killed:disconnected pair:online restarted:online serviced:stopped without-sessions:online")
		if causes := Sum(Triage(table.List())).Causes; len(causes) != 1 || causes[0] != (Cause{codeDisconnected, Warning, 1}) {
			t.Errorf("causes: %+v", causes)
		}
		text := scrape(t, table)
		if !strings.Contains(text, `absent_seconds{edge="killed",state="disconnected"} 20`) || strings.Count(text, "absent_seconds{") != 2 {
			t.Error(text)
		}
		restarted(false)
		time.Sleep(reconnectGrace)
		wantStates(t, table, "killed:disconnected pair:online restarted:disconnected serviced:stopped without-sessions:online")
		time.Sleep(10 * time.Minute)
		wantStates(t, table, "killed:quiet pair:quiet restarted:quiet serviced:quiet without-sessions:quiet")
	})
}

func TestKeepAliveThatIsHandledAfterItsSessionEndedCountsOnlyAsANotice(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		table := Open(options(t.TempDir()))
		for id, stopping := range map[string]struct{ inTime, late bool }{
			"killed": {}, "late": {late: true}, "serviced": {inTime: true},
		} {
			session, cancel := context.WithCancel(t.Context())
			mustReport(t, table, Report{Edge: id, Figures: Figures{Interval: IdleInterval}}, site)
			table.KeepSession(session, KeepAlive{Edge: id, Stopping: stopping.inTime}, site)
			cancel()
			for _, notice := range []bool{stopping.late, false} {
				synctest.Wait()
				table.KeepSession(session, KeepAlive{Edge: id, Stopping: notice}, site)
			}
		}
		time.Sleep(reconnectGrace)
		wantStates(t, table, "killed:disconnected late:stopped serviced:stopped")
	})
}

func TestARestartKeepsAbsencesAndWaitsForTheOtherEdges(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		table := Open(options(dir))
		connect(t, table, "killed")(false)
		connect(t, table, "serviced")(true)
		time.Sleep(time.Minute)
		connect(t, table, "returns")(false) // the broker closes it as it stops
		connect(t, table, "vanishes")
		if err := table.saver.Save(); err != nil {
			t.Fatal(err)
		}
		table = Open(options(dir))
		time.Sleep(IdleInterval - time.Second)
		wantStates(t, table, "killed:disconnected returns:unreported serviced:stopped vanishes:unreported")
		if causes := Sum(Triage(table.List())).Causes; len(causes) != 1 || causes[0] != (Cause{codeDisconnected, Warning, 1}) {
			t.Errorf("causes: %+v", causes)
		}
		connect(t, table, "returns")
		time.Sleep(time.Second)
		wantStates(t, table, "killed:disconnected returns:online serviced:stopped vanishes:disconnected")
	})
}

// A promoted slave has the file that a crash leaves.
func TestACrashKeepsStopsAndReturns(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		table := Open(options(dir))
		var running sync.WaitGroup
		running.Go(func() { table.Run(t.Context()) })
		t.Cleanup(running.Wait)
		stop, stopTooLate := connect(t, table, "shop"), connect(t, table, "unsaved")
		time.Sleep(time.Minute)
		stop(true)
		time.Sleep(saveDelay + time.Second)
		stopTooLate(true)
		restarted := Open(options(dir))
		wantStates(t, restarted, "shop:unreported unsaved:unreported")
		time.Sleep(reconnectGrace)
		wantStates(t, restarted, "shop:stopped unsaved:unreported")
		if got := states(Merge(restarted.List(), table.List())); got != "shop:stopped unsaved:stopped" {
			t.Errorf("with a broker group that has kept running: %s", got)
		}
		connect(t, table, "shop")
		time.Sleep(saveDelay + time.Second)
		restarted = Open(options(dir))
		time.Sleep(reconnectGrace)
		wantStates(t, restarted, "shop:unreported unsaved:stopped")
	})
}

func TestARestartKeepsTheProblemsThatEdgesHaveReported(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		table := Open(options(dir))
		var running sync.WaitGroup
		running.Go(func() { table.Run(t.Context()) })
		t.Cleanup(running.Wait)
		mustReport(t, table, Report{Edge: "shop", Figures: Figures{Interval: IdleInterval, Status: "refusing", Problem: "store-full", Undelivered: 7}}, site)
		time.Sleep(saveDelay + time.Second)
		restarted := Open(options(dir))
		wantStates(t, restarted, "shop:unreported")
		if totals := Sum(Triage(restarted.List())); totals.Attention != 1 || totals.Undelivered != 7 {
			t.Errorf("totals: %+v", totals)
		}
	})
}

func TestAReportThatTheCloseHasOvertakenRevivesNoEdge(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		table, report := Open(options(t.TempDir())), Report{Edge: "shop", Figures: Figures{Interval: IdleInterval}}
		connect(t, table, "shop")(true)
		mustReport(t, table, report, site)
		time.Sleep(reconnectGrace)
		wantStates(t, table, "shop:stopped")
		mustReport(t, table, report, site)
		wantStates(t, table, "shop:online")
	})
}

func TestAnEdgeThatHasMovedToAnotherMasterRaisesNoAlarm(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		second, o := Open(options(t.TempDir())), options(t.TempDir())
		o.Peers = func(context.Context) (map[string]Caller, error) {
			return map[string]Caller{"second": func(_ context.Context, req *protocol.Command) (*protocol.Command, error) {
				return protocol.NewJSONResponse(nil, &Page{Edges: Select(second.List(), req.Body)})
			}}, nil
		}
		first := Open(o)
		var running sync.WaitGroup
		running.Go(func() { first.followPeers(t.Context()) })
		t.Cleanup(running.Wait)
		connect(t, first, "shop")(false)
		for range 45 {
			closeSession := connect(t, second, "shop")
			time.Sleep(reconnectGrace)
			wantStates(t, first, "shop:unreported")
			closeSession(false)
		}
		time.Sleep(reconnectGrace)
		if got := states(Merge(first.List(), second.List())); got != "shop:disconnected" {
			t.Errorf("both list %s", got)
		}
		time.Sleep(peerTrust)
		wantStates(t, first, "shop:quiet")
	})
}

func TestMergeOfAbsences(t *testing.T) {
	killed := Edge{State: Disconnected, Closed: true, Silent: time.Minute}
	for _, tt := range []struct {
		other Edge
		want  State
	}{
		{Edge{State: Online}, Online},
		{Edge{State: Unreported, Connected: true}, Unreported},
		{Edge{State: Unreported, Silent: time.Second}, Disconnected},
		{Edge{State: Quiet, Silent: time.Hour, CleanStop: true}, Disconnected},
		{Edge{State: Stopped, Silent: 5 * time.Minute, CleanStop: true}, Disconnected},
		{Edge{State: Stopped, Silent: time.Minute + time.Second, CleanStop: true}, Stopped},
	} {
		a, b := Merge([]Edge{killed, tt.other})[0], Merge([]Edge{tt.other, killed})[0]
		if a.State != tt.want || b.State != tt.want {
			t.Errorf("with %+v: %s and %s, want %s", tt.other, a.State, b.State, tt.want)
		}
	}
}

func TestAUsedUpBudgetExplainsADisconnection(t *testing.T) {
	e := Edge{State: Disconnected, Figures: &Figures{Status: "degraded", Problem: codeBudgetUsed, BudgetLow: true}}
	if problems := e.problems(); len(problems) != 1 || problems[0].Code != codeBudgetUsed {
		t.Errorf("got %+v", problems)
	}
}

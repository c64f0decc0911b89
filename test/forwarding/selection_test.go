package forwarding

import (
	"bytes"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/internal/testing/pgtest"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/lanes"
)

func (e *clockedEdge) post(path string, in, out any) {
	e.t.Helper()
	body, err := json.Marshal(in)
	must(e.t, err)
	resp := httptest.NewRecorder()
	e.control.ServeHTTP(resp, httptest.NewRequest(http.MethodPost, path, bytes.NewReader(body)))
	if resp.Code != http.StatusOK {
		e.t.Fatalf("%s: status %d: %s", path, resp.Code, resp.Body)
	}
	must(e.t, json.Unmarshal(resp.Body.Bytes(), out))
}

// sendPeriod sends messages between an earlier and a later one, and returns their period once all have arrived.
func (e *clockedEdge) sendPeriod(bodies ...string) (period lanes.Selection) {
	e.send("before")
	time.Sleep(time.Second)
	period.Since = time.Now()
	e.send(bodies...)
	time.Sleep(time.Second)
	period.Until = time.Now()
	e.send("until")
	time.Sleep(20 * time.Second)
	return period
}

func (e *clockedEdge) replay(period lanes.Selection, want int64) {
	e.t.Helper()
	var outcome lanes.Outcome
	if e.post("/v1/upstreams/replay", lanes.Order{Upstream: "core", Selection: period}, &outcome); outcome.Messages != want {
		e.t.Fatalf("the replay has %d messages, want %d", outcome.Messages, want)
	}
}

func (e *clockedEdge) wantVerdicts(period lanes.Selection, want map[edge.Verdict]int64) {
	e.t.Helper()
	var r upstream.Reconciliation
	e.post("/v1/reconcile", upstream.ReconcileRequest{Selection: period}, &r)
	if len(r.Legs) != 1 || !maps.Equal(r.Legs[0].Counts, want) || len(r.Legs[0].Problems) > 0 {
		e.t.Fatalf("found %+v, want %v", r.Legs, want)
	}
}

// withClockedEdge runs a test with a started edge and an upstream of a kind.
func withClockedEdge(t *testing.T, k kind, test func(*clockedEdge)) {
	natstest.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		e := &clockedEdge{t: t, dir: t.TempDir(), network: network, cluster: k.start(t, network, "east", linkHost), link: newLink(t, network, k, time.Millisecond)}
		e.boot()
		test(e)
	})
}

func TestReplayOfAPeriodSurvivesARestartAndPrecedesNewMessages(t *testing.T) {
	fixture.Slow(t)
	for _, k := range kinds {
		if k.modelOnly || k.name == "postgres" || k.name == "directory" { // both keep what they have already
			continue
		}
		t.Run(k.name, func(t *testing.T) {
			withClockedEdge(t, k, func(e *clockedEdge) {
				period := e.sendPeriod("p", "q")
				e.link.disconnect(time.Now().Add(30 * time.Second))
				e.replay(period, 2)
				e.send("new")
				e.stop()
				e.boot()
				time.Sleep(time.Minute)
				e.replay(period, 2) // within the windows in which servers recognize an id
				e.wantStored("before", "new", "p", "p", "p", "q", "q", "q", "until")

				stored := e.cluster.stored()
				slices.SortStableFunc(stored, func(a, b record) int { return a.stored.Compare(b.stored) })
				var order []string
				for _, r := range stored {
					order = append(order, string(r.body))
				}
				if got := strings.Join(order, " "); k.keepsOrder && got != "before p q until p q new p q" {
					t.Errorf("the order is %s", got)
				}
			})
		})
	}
}

// Only a later message can show that the server is not refusing all.
func TestRefusedMessageOfAReplayDoesNotBlockItsQueue(t *testing.T) {
	fixture.Slow(t)
	withClockedEdge(t, kindNamed("mqtt311"), func(e *clockedEdge) {
		period := e.sendPeriod(strings.Repeat("x", 2*maxBody))
		time.Sleep(2 * time.Minute)
		var letters []deadletters.Letter
		e.post("/v1/dlq/drop", deadletters.Selection{}, &letters)
		e.replay(period, 1)
		e.send("c", "d", "e", "f", "g", "h", "i", "j")
		time.Sleep(5 * time.Minute)
		e.wantStored("before", "c", "d", "e", "f", "g", "h", "i", "j", "until")
		e.post("/v1/dlq/list", deadletters.Selection{}, &letters)
		if len(letters) != 1 {
			t.Errorf("the dead letters are %+v", letters)
		}
	})
}

// The response to a part of the replay is lost, and the next process begins with a smaller batch.
func TestInterruptedReplayArrivesOnceAtACursor(t *testing.T) {
	fixture.Slow(t)
	withClockedEdge(t, kindNamed("sluice"), func(e *clockedEdge) {
		bodies := slices.Repeat([]string{strings.Repeat("x", maxBody/2)}, 3000)
		period := e.sendPeriod(bodies...)
		e.replay(period, 3000)
		for len(e.cluster.stored()) < 3100 {
			time.Sleep(time.Millisecond)
		}
		e.link.block(time.Now().Add(5*time.Second), responses)
		time.Sleep(time.Second)
		e.stop()
		e.boot()
		time.Sleep(time.Minute)
		if n := len(e.cluster.stored()); n != 6002 {
			t.Errorf("the core has %d messages, want 6002", n)
		}
		e.wantVerdicts(period, map[edge.Verdict]int64{edge.Equal: 3000})
	})
}

func TestReplayIntoATableAddsOnlyWhatItLacks(t *testing.T) {
	fixture.Slow(t)
	withClockedEdge(t, kindNamed("postgres"), func(e *clockedEdge) {
		db := e.cluster.(*postgresCluster)
		period := e.sendPeriod("p", "q", "r")
		e.wantVerdicts(period, map[edge.Verdict]int64{edge.Equal: 3})
		db.Delete(func(r pgtest.Row) bool { return string(r.Body) == "q" || string(r.Body) == "until" })
		e.wantVerdicts(period, map[edge.Verdict]int64{edge.Equal: 2, edge.Missing: 1})

		// While the table cannot be asked, the replay waits and new messages pass it.
		db.SetHook(func(sql string, _ []pgtest.Row) (code string) {
			return map[bool]string{true: "42501"}[strings.HasPrefix(sql, "WITH m AS")]
		})
		e.replay(period, 3)
		e.send("new")
		e.wantStored("before", "new", "p", "r")
		e.stop()
		db.SetHook(nil)
		e.boot()
		e.wantStored("before", "new", "p", "q", "r")
		e.wantVerdicts(period, map[edge.Verdict]int64{edge.Equal: 3})

		e.replay(lanes.Selection{Since: period.Since.Add(-time.Hour)}, 6)
		e.wantStored("before", "new", "p", "q", "r", "until")
	})
}

func TestReplayKeepsItsMessagesFromRetention(t *testing.T) {
	fixture.Slow(t)
	withClockedEdge(t, kindNamed("postgres"), func(e *clockedEdge) {
		db := e.cluster.(*postgresCluster)
		period := e.sendPeriod(slices.Repeat([]string{strings.Repeat("x", maxBody/2)}, 3000)...)
		db.Delete(func(pgtest.Row) bool { return true })
		db.Stop()
		e.replay(period, 3000)
		time.Sleep(2 * time.Hour)
		db.Restart()
		time.Sleep(2 * time.Minute)
		if n := len(db.Rows()); n != 3000 {
			t.Errorf("the table has %d rows, want 3000", n)
		}

		time.Sleep(2 * time.Hour)
		var r upstream.Reconciliation
		e.post("/v1/reconcile", upstream.ReconcileRequest{Selection: period}, &r)
		if len(r.Legs) == 0 || !strings.Contains(strings.Join(r.Legs[0].Problems, ""), "may have been deleted") {
			t.Errorf("a deleted period gives %+v", r.Legs)
		}
	})
}

// The replay finds that the rows are missing before the driver finds that the cursor has gone back too.
func TestReplayIntoARestoredTableDoublesNothing(t *testing.T) {
	fixture.Slow(t)
	withClockedEdge(t, kindNamed("postgres"), func(e *clockedEdge) {
		db := e.cluster.(*postgresCluster)
		e.send("a")
		e.wantStored("a")
		load := db.Dump()
		period := e.sendPeriod("p", "q")
		load(db.Server)
		e.replay(period, 2)
		time.Sleep(2 * time.Minute)
		e.wantStored("a", "before", "p", "q", "until")
	})
}

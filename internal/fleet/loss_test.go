package fleet

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestNewLossesAreRecognized(t *testing.T) {
	// lost returns figures whose newest gap record began in a second, or that have none if that is 0.
	lost := func(gaps, messages, second int64) *Figures {
		f := &Figures{Gaps: gaps}
		if f.SetLost(messages, time.Time{}); second != 0 {
			f.SetLost(messages, time.Unix(second, 0))
		}
		return f
	}
	for name, tt := range map[string]struct {
		previous, next *Figures
		want           bool
	}{
		"first report without a loss":    {nil, lost(0, 0, 0), false},
		"first report":                   {nil, lost(1, 5, 9), true},
		"no change":                      {lost(1, 5, 9), lost(1, 5, 9), false},
		"an open record grows":           {lost(1, 5, 9), lost(1, 6, 9), true},
		"unknown size, clock set back":   {lost(1, 5, 9), lost(2, 5, -9), true},
		"restored, fewer":                {lost(5, 50, 9), lost(2, 7, 10), true},
		"restored, as many":              {lost(1, 5, 9), lost(1, 5, 10), true},
		"replaced by an empty store":     {lost(5, 50, 9), lost(0, 0, 0), false},
		"only superseded":                {nil, lost(3, 0, 0), false},
		"superseded displace an old one": {lost(1, 5, 9), lost(200, 5, 0), false},
		"superseded displace a new one":  {lost(1, 5, 0), lost(200, 6, 0), true},
		"no mark, first report":          {nil, &Figures{Gaps: 1}, true},
		"no mark, no change":             {&Figures{Gaps: 1}, &Figures{Gaps: 1}, false},
		"no mark, restored":              {&Figures{Gaps: 5}, &Figures{Gaps: 2}, true},
		"upgraded":                       {&Figures{Gaps: 1}, lost(1, 5, 9), false},
		"damage without a record":        {lost(0, 0, 0), &Figures{LossMark: noLoss, Problem: "store-full", OtherProblems: "messages-lost"}, true},
		"damage not yet dismissed":       {&Figures{Problem: "messages-lost"}, &Figures{Problem: "messages-lost"}, false},
	} {
		if got := tt.next.showsNewLoss(tt.previous); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestALossSurvivesACrashAndIsNotCountedAgain(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		table := Open(options(dir))
		ctx, stop := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer stop()
		go table.Run(ctx)
		mustReport(t, table, Report{Edge: "plant7"}, site)
		time.Sleep(time.Minute)
		mustReport(t, table, plant7, site)
		time.Sleep(time.Minute)
		successor := Open(options(dir))
		mustReport(t, successor, plant7, site)
		for table, count := range map[*Table]string{table: "1", successor: "0"} {
			text := scrape(t, table)
			for _, line := range []string{
				`sluice_fleet_edge_loss_age_seconds{edge="plant7"} 60`, `sluice_fleet_problem_edges{code="new-loss",level="failing"} 1`,
				"sluice_fleet_loss_reports_total " + count,
			} {
				if !strings.Contains(text, line+"\n") {
					t.Errorf("no %s in\n%s", line, text)
				}
			}
		}
	})
}

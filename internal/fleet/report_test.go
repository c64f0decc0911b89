package fleet

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

var plant7 = Report{Edge: "plant7", Figures: Figures{
	Version: "1.2.3", Forwarding: "throttled", BudgetLow: true, Backlog: 1200, OldestAge: time.Hour, Gaps: 2, DeadLetters: 3, Interval: time.Minute,
	Status: "degraded", Problem: "dead-letters", Undelivered: 1210, Lost: 40, LossMark: 77, OtherProblems: "unrouted-topic input-failing",
}}

func TestReportsSurviveTheWire(t *testing.T) {
	if got, err := ParseReport(append(plant7.Append(nil), "a later field"...)); err != nil || got != plant7 {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, c := range []Config{{Remembers: true}, {Version: "1-abcd", Remembers: true, Decision: Decision{"3-ef01", 1e9}}, {Failed: "2-0000"}} {
		managed := Report{Edge: "e", Figures: Figures{Forwarding: "online", Remote: Manage, Config: c}}
		if got, err := ParseReport(managed.Append(nil)); err != nil || got != managed {
			t.Errorf("got %+v, %v, want %+v", got, err, c)
		}
	}
	extreme := Report{Edge: "e", Figures: Figures{Version: "my build\x1b" + strings.Repeat("9", 300), Backlog: math.MaxInt64, OldestAge: -time.Hour}}
	got, err := ParseReport(extreme.Append(nil))
	if err != nil || len(got.Version) != maxVersionBytes || !strings.HasPrefix(got.Version, "my_build_9") || got.Backlog != maxCount || got.OldestAge != 0 {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestAReportNamesEachProblemOnceAndAsManyAsFit(t *testing.T) {
	var problems health.List
	for _, code := range []string{"dead-letters", "dead-letters", "downlink-offline", "certificate-expiring", "config-not-in-force"} {
		problems.Addf(health.Kind{Code: code, Severity: health.Degraded}, "", "")
	}
	problems.Addf(health.Kind{Code: "notice"}, "", "")
	problems.Addf(health.Kind{Code: "store-full", Severity: health.Refusing}, "", "")
	r := Report{Edge: "e"}
	r.SetProblems(problems)
	got, err := ParseReport(r.Append(nil))
	if err != nil || got.Status != "refusing" || got.Problem != "store-full" || got.OtherProblems != "dead-letters downlink-offline" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestInvalidReportsNameTheCause(t *testing.T) {
	for body, cause := range map[string]string{
		"":                                      "truncated",
		"\x01e\x00\x01\x00\x00":                 "truncated",
		strings.Repeat("\x01", 513):             "limit is 512",
		"\x01/\x00\x01\x00\x00\x00\x00\x00":     "edge id",
		"\x01e\x01\x1b\x01\x00\x00\x00\x00\x00": "printable",
		"\x01e\x00\x01\x00\x00\x00\x00\x00\x02\x01\x1b\x00\x00\x01\x00\x01\x01": "problem's code",
		"\x01e\x00\x01\x00\x00\x00\x00\x00\x02\x00\x00\x00\x01\x01\x1b\x01\x01": "problem's code",
		"\x01e\x00\x01\xff\xff\xff\xff\x7f\x00\x00\x00\x00":                     "exceeds",
	} {
		if _, err := ParseReport([]byte(body)); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%.40q: got %v, want %q", body, err, cause)
		}
	}
}

func FuzzParseReport(f *testing.F) {
	f.Add(plant7.Append(nil))
	f.Add((&Report{"a", Figures{Remote: Manage, Config: Config{Version: "2-abcd", Failed: "3-0123"}}}).Append(nil))
	f.Fuzz(func(t *testing.T, body []byte) {
		r, err := ParseReport(body)
		if err != nil {
			return
		}
		if strings.ContainsFunc(r.Edge+r.Version+r.Problem, unprintable) || min(r.Backlog, r.Gaps, r.DeadLetters, r.Undelivered, int64(r.OldestAge), int64(r.Interval)) < 0 {
			t.Errorf("accepted %+v", r)
		}
		if again, err := ParseReport(r.Append(nil)); err != nil || again != r && !r.TooOld {
			t.Errorf("%+v became %+v, %v", r, again, err)
		}
	})
}

func TestIntervalsKeepReportsWithinTheirShare(t *testing.T) {
	for _, tt := range []struct {
		link  Link
		bytes int
		want  time.Duration
	}{
		{Link{}, 0, time.Minute}, {Link{}, 190, time.Minute}, {Link{}, 401, 121 * time.Second},
		{Link{Rate: 70}, 150, 215 * time.Second}, {Link{DailyBudget: 700_000}, 150, 1852 * time.Second}, {Link{DailyBudget: 1}, 150, maxInterval},
	} {
		if got := tt.link.Interval(tt.bytes); got != tt.want {
			t.Errorf("%+v, %d bytes: got %s, want %s", tt.link, tt.bytes, got, tt.want)
		}
	}
}

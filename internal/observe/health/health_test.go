package health

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

func problem(code string, severity Severity) Problem {
	return Kind{Code: code, Severity: severity, Fix: "Fix " + code + "."}.Problemf(code, "%s happened", code)
}

func TestTheWorstProblemDecides(t *testing.T) {
	notice, degraded, refusing, stuck := problem("a", Notice), problem("b", Degraded), problem("c", Refusing), problem("d", Stuck)
	standby := Standby.Problemf("", "a slave")
	for _, tt := range []struct {
		main, other        List
		status, reason     string
		ready, progressing bool
	}{
		{nil, nil, "ok", "", true, true},
		{List{notice}, nil, "ok", "a happened", true, true},
		{List{notice, degraded}, nil, "degraded", "b happened", true, true},
		{List{degraded, refusing}, nil, "refusing", "c happened", false, true},
		{List{refusing, stuck}, nil, "stuck", "d happened", false, false},
		{List{notice, standby}, nil, "standby", "a slave", false, true},
		{List{standby, degraded}, nil, "degraded", "b happened", false, true},
		{nil, List{standby}, "ok", "", true, true},
		{nil, List{standby, degraded}, "degraded", "broker: b happened", true, true},
		{nil, List{refusing}, "degraded", "broker: c happened", true, true},
		{List{degraded}, List{stuck}, "stuck", "broker: d happened", true, false},
	} {
		l := slices.Concat(tt.main, tt.other.Of("broker"))
		status, reason, lines := l.Summarize()
		if status != tt.status || reason != tt.reason || lines == nil || (l.Ready() == nil) != tt.ready || (l.Progressing() == nil) != tt.progressing {
			t.Errorf("%+v: %s, %q, ready: %v, progressing: %v", l, status, reason, l.Ready(), l.Progressing())
		}
	}
}

func TestFewProblemsOfAKindGetALineEachAndManyKindsAreCut(t *testing.T) {
	l := slices.Repeat(List{problem("few", Degraded)}, 3)
	for _, code := range "abcdefghijkl" {
		l = append(l, problem(string(code), Degraded))
	}
	if _, _, lines := l.Summarize(); len(lines) != 13 || lines[2] != "few happened" || lines[12] != "and 3 more" {
		t.Errorf("got %q", lines)
	}
}

func TestOutputIsBoundedAndKeepsEveryCode(t *testing.T) {
	l := append(slices.Repeat(List{problem("many", Degraded)}, 10_000), problem("rare", Degraded))
	_, _, lines := l.Summarize()
	text := l.Render(lines)
	if want := []string{"many happened (and 9999 more of this kind)", "rare happened"}; !slices.Equal(lines, want) || strings.Count(text, "!") != 2 {
		t.Errorf("got\n%s", text)
	}
	encoded, err := json.Marshal(l)
	var decoded List
	if err != nil || json.Unmarshal(encoded, &decoded) != nil || !slices.Equal(decoded, l[:13]) || decoded.Render(lines) != text {
		t.Errorf("got %s, %v", encoded, err)
	}
	if want := `,{"code":"rare","severity":"degraded","fix":"Fix rare.","subject":"rare","cause":"rare happened"},`; !strings.Contains(string(encoded), want) {
		t.Errorf("got %s, want a part %s", encoded, want)
	}
	if all := decoded.RenderAll(); strings.Count(all, "!") != 13 || strings.Count(all, "[many] Fix many.") != 1 || strings.Contains(all, "more") {
		t.Errorf("got\n%s", all)
	}
	if _, _, again := l.Summarize(); !slices.Equal(again, lines) {
		t.Errorf("a second summary is %q", again)
	}
	if text := List(nil).Render([]string{"from an\x1bolder release"}); text != "       ! from an older release\n" {
		t.Errorf("got %q", text)
	}
}

// losses is a part whose dismissals wait for saved, and fail with what it gives.
type losses struct {
	list  List
	saved chan error
}

func (l *losses) Problems() []Problem { return slices.Clone(l.list) }

func (l *losses) DismissProblems(subject string) (int, error) {
	if err := <-l.saved; err != nil {
		return 0, err
	}
	before := len(l.list)
	l.list = slices.DeleteFunc(l.list, func(p Problem) bool { return subject == "" || p.Subject == subject })
	return before - len(l.list), nil
}

func TestDismissReturnsWhatHasEnded(t *testing.T) {
	a, b, lasting := problem("a", Degraded), problem("b", Degraded), problem("c", Degraded)
	var r Registry
	store, full := &losses{List{a, b}, make(chan error, 1)}, errors.New("disk full")
	r.Add("broker", store)
	r.Add(Process, Func(func() []Problem { return List{lasting} }))
	for _, step := range []struct {
		subject string
		err     error
		want    List
	}{{"c", nil, nil}, {"b", full, nil}, {"b", nil, List{b}}, {"", nil, List{a}}} {
		store.saved <- step.err
		if got, err := r.Dismiss(step.subject); !slices.Equal(got, step.want) || !errors.Is(err, step.err) {
			t.Errorf("%q: got %+v, %v", step.subject, got, err)
		}
	}
	if got := r.Roles(Process, "broker").Problems(); !slices.Equal(got, List{lasting}) || len(r.Roles("broker").Problems()) > 0 {
		t.Errorf("left: %+v", got)
	}
}

func TestADismissalDelaysRemovalButNoReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Registry
		store, removed := &losses{List{problem("a", Degraded)}, make(chan error)}, make(chan struct{})
		remove := r.Add("broker", store)
		go func() { _, _ = r.Dismiss("other") }()
		synctest.Wait()
		go func() { remove(); close(removed) }()
		synctest.Wait()
		if len(r.Roles("broker").Problems()) != 1 {
			t.Error("the part was removed during a dismissal")
		}
		store.saved <- nil
		<-removed
		if got, err := r.Dismiss(""); len(got)+len(r.Roles("broker").Problems()) > 0 || err != nil {
			t.Errorf("a removed part has dismissed %+v, %v", got, err)
		}
	})
}

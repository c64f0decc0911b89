package fleet

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

// reportOf returns a report with a backlog of 7 and 2 dead letters, which continues with rest.
func reportOf(version, rest string) []byte {
	return []byte("\x01e" + string(rune(len(version))) + version + "\x01\x3c\x07\x00\x00\x02" + rest)
}

// The fields from status on, as the releases send them.
const (
	untilProblem  = "\x01\x00"
	untilRemote   = untilProblem + "\x0b\x00\x01\x00\x03"
	untilCommands = untilRemote + "\x02"
)

func TestReportsOfOldReleasesKeepOnlyTheCommonFigures(t *testing.T) {
	for name, c := range map[string]struct{ version, rest string }{
		"ends after the dead letters":    {"(devel)", ""},
		"ends after the worst problem":   {"(devel)", untilProblem},
		"ends after the mode":            {"1.0", untilRemote},
		"lacks the size of a clock skew": {"(devel)", "\x02\x0bclock-wrong\x0b\x00\x01\x00\x01"},
		"names an old release":           {"0.0.2056", untilCommands + "\x00\x00"},
	} {
		want := Figures{TooOld: true, Version: c.version, Forwarding: "online", Backlog: 7, DeadLetters: 2, Undelivered: 9, Interval: time.Hour}
		if got, err := ParseReport(reportOf(c.version, c.rest)); err != nil || got.Figures != want {
			t.Errorf("%s: got %+v and %v, want %+v", name, got, err, want)
		}
	}
}

func TestNoOtherVersionIsTooOld(t *testing.T) {
	for _, version := range []string{"0.0.2211", "0.0.2300", "0.0.1", "0.0.0", "(devel)", "v0.0.0-20270109054558-aaa91275abcd", "1.2.3", ""} {
		for _, rest := range []string{untilCommands, untilCommands + "\x00\x00"} {
			if got, err := ParseReport(reportOf(version, rest)); err != nil || got.TooOld || got.Undelivered != 11 {
				t.Errorf("%q: got %+v and %v, want the whole report", version, got, err)
			}
		}
	}
}

func TestARefusalIsOnlyForTheHostAndTheSessionOfTheReport(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var table Table
		old := Peer{Addr: netip.MustParseAddr("192.0.2.7"), User: "ship"}
		refuses := func(id string, from Peer) bool { return table.CheckRelease(id, func() Peer { return from }) != nil }
		session, end := context.WithCancel(t.Context())
		table.RefuseBatches(session, "ship", old)
		if !refuses("ship", old) {
			t.Error("the edge may forward during its session")
		}
		if refuses("shop", old) || refuses("ship", Peer{Addr: old.Addr, User: "shop"}) || refuses("ship", Peer{User: old.User}) {
			t.Error("another id, user or address is refused too")
		}
		end()
		synctest.Wait()
		if refuses("ship", old) {
			t.Error("the refusal outlasts the session")
		}
	})
}

func TestASavedListKeepsTheReportsOfOldReleases(t *testing.T) {
	path := filepath.Join(t.TempDir(), "edges.json")
	saved := `{"edges": [{"id": "ship", "state": "quiet", "version": "0.0.1086", "forwarding": "online", "backlog": 7, "dead_letters": 2}]}`
	fixture.Must(t, os.WriteFile(path, []byte(saved), 0o600))
	listed := Triage(Open(Options{FS: segment.OS(), Path: path, Logger: slog.New(slog.DiscardHandler)}).List())
	if len(listed) != 1 || listed[0].Undelivered != 9 {
		t.Fatalf("the list is %+v, want one edge with 9 undelivered messages", listed)
	}
	if problems := listed[0].Problems; len(problems) < 2 || problems[1].Code != codeTooOld {
		t.Errorf("the problems are %+v, want its absence and then %s", problems, codeTooOld)
	}
}

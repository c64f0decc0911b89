package ingest

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

var errBadBody = protocol.Errorf(protocol.MessageIllegal, "bad body")

func TestStreaks(t *testing.T) {
	// The words of a script are attempts, durations to wait, and the number of problems that is expected then.
	for name, tt := range map[string]struct {
		script string
		logged int
	}{
		"a few typos":            {"bad 5s bad 5s bad 10m =0", 0},
		"a burst":                {"bad bad bad bad bad =0 5s =1 14m =1 1m =0 bad =0", 1},
		"once a minute":          {"bad 1m bad =0 1m bad =1 1m bad =1 good =0 bad =0", 1},
		"sometimes rejected":     {strings.Repeat("bad good 1m ", 6) + "bad =0", 0},
		"beside a good producer": {"bad neighbour 1m bad neighbour 1m bad neighbour 5m =1", 1},
		"beside a remote twin":   {"bad remote 1m bad remote 1m bad remote 5m =1", 1},
		"a corrected path":       {"bad 1m bad 1m bad =1 elsewhere =0", 1},
		"a second output":        {"bad elsewhere 1m bad elsewhere 1m bad elsewhere 1m =1 bad elsewhere =1 3m =0", 1},
		"random client ids":      {"random 1m random 1m random =1 good =0", 1},
		"challenges":             {strings.Repeat("bad bad bad bad bad =0 login 1m ", 3), 0},
		"challenges while full":  {strings.Repeat("bad busy 1m =0 ", 6), 0},
		"challenges that fail":   {strings.Repeat("bad wrong 1m ", 3) + "=1 login =0", 1},
		"one user's two secrets": {strings.Repeat("wrong login 1m ", 3) + "=1", 1},
		"a scanner":              {"scan bad 1m bad scan2 1m bad =1", 1},
		"a crowd":                {"scan 1m scan 1m scan =32", maxStreaks / 2},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				var log fixture.Log
				p, err := New(Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
				fixture.Must(t, err)
				d := p.Door("http")
				for i, word := range strings.Fields(tt.script) {
					if wait, err := time.ParseDuration(word); err == nil {
						time.Sleep(wait)
					} else if word[0] != '=' {
						attempt(d, word, i)
					} else if got := p.Status()[0].Problems(); fmt.Sprint("=", len(got)) != word {
						t.Fatalf("word %d is %s, have %v", i, word, got)
					}
				}
				if n := strings.Count(log.String(), "\n"); n != tt.logged || len(d.rejections.streaks) > maxStreaks {
					t.Errorf("%d streaks and %d lines: %s", len(d.rejections.streaks), n, &log)
				}
			})
		})
	}
}

func attempt(d *Door, word string, serial int) {
	a := Attempt{Name: "shipper", Target: "logs"}
	var err error
	switch word {
	case "bad":
		err = errBadBody
	case "neighbour":
		a.Name = word
	case "remote":
		a.Client.Addr = netip.MustParseAddrPort("192.0.2.1:1")
	case "elsewhere":
		a.Target = word
	case "random":
		a.Name, err = fmt.Sprint(serial), errBadBody
	case "login":
		a.Client = Client{User: "u", Password: "right"}
	case "busy":
		a.Client, err = Client{User: "u", Password: "right"}, protocol.Busy("full")
	case "wrong":
		a.Client, err = Client{User: "u", Password: word}, errBadBody
	case "scan", "scan2":
		for i := range 300 {
			d.Record(errBadBody, func() Attempt { return Attempt{Target: fmt.Sprint(word, i)} })
		}
		return
	}
	d.Record(err, func() Attempt { return a })
}

func TestSuccessIsNotDescribedWithoutStreaks(t *testing.T) {
	d := &Door{rejections: new(rejections)}
	attempt(d, "bad", 0)
	attempt(d, "good", 0)
	d.Record(nil, func() Attempt {
		t.Error("describe was called")
		return Attempt{}
	})
}

func BenchmarkRecordSuccess(b *testing.B) {
	for _, before := range []string{"good", "bad", "scan"} {
		b.Run(before, func(b *testing.B) {
			d := &Door{rejections: new(rejections)}
			attempt(d, before, 0)
			for b.Loop() {
				d.Record(nil, func() Attempt { return Attempt{Name: "other", Target: "readings"} })
			}
		})
	}
}

package sidecar

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	httpdriver "github.com/sluicemq/sluice/upstream/http"
)

// A datedSite is a sidecar with a wrong clock, whose readings have their true time as the body.
type datedSite struct {
	hostclock.Host
	t         *testing.T
	dir       string
	edge      *instance
	silent    atomic.Bool // the server stores requests without a response
	tellsTime atomic.Bool

	mu     sync.Mutex
	errors []time.Duration // of {time} in the requests, without immediate repeats
	last   string
}

const (
	datedServer = "127.0.0.1:8086"
	unsetClock  = -85 * 365 * 24 * time.Hour
)

func (s *datedSite) start(c *clock.Clock) {
	sender := sure(httpdriver.New(httpdriver.Options{URL: "http://" + datedServer + "/in", Network: network}))
	s.edge = start(s.t, s.dir, map[string]forward.Sender{"up": sender}, slowRetries(func(o *setup) {
		o.Spool.Clock, o.DefaultQueues, o.Lanes[0].Body = c, 1, "{time} {body}"
	}))
}

// kill continues with the files as they are while all goroutines wait, which is what a killed process leaves.
func (s *datedSite) kill() {
	synctest.Wait()
	dir := s.t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(s.dir)); err != nil {
		s.t.Fatal(err)
	}
	s.edge.stop()
	s.dir = dir
}

func (s *datedSite) read() {
	s.edge.must("readings", strconv.FormatInt(time.Now().UnixMilli(), 10))
	time.Sleep(3 * time.Second)
}

func (s *datedSite) serve() {
	server, listener := &http.Server{Handler: s}, sure(network.Listen(datedServer))
	go func() { _ = server.Serve(listener) }()
	s.t.Cleanup(func() { _ = server.Close() })
}

func (s *datedSite) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.tellsTime.Load() {
		w.Header()["Date"] = nil
	}
	body, _ := io.ReadAll(r.Body)
	var stamped, taken int64
	_, err := fmt.Sscan(string(body), &stamped, &taken)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && string(body) != s.last {
		s.errors, s.last = append(s.errors, (time.Duration(stamped-taken)*time.Millisecond).Round(time.Second)), string(body)
	}
	if s.silent.Load() {
		panic(http.ErrAbortHandler)
	}
}

// expect waits for the readings, and checks their errors and a part of the problem's text, or that there is none.
func (s *datedSite) expect(problem string, errors ...time.Duration) {
	s.t.Helper()
	time.Sleep(time.Minute)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.errors, errors) {
		s.t.Errorf("the times are wrong by %v, want %v", s.errors, errors)
	}
	var text string
	for _, p := range s.edge.sidecar.Status().Health {
		if p.Code == "timestamps-wrong" {
			text = fmt.Sprint(p)
		}
	}
	if !strings.Contains(text, problem) || problem == "" && text != "" {
		s.t.Errorf("problem %q, want %q", text, problem)
	}
}

func withDatedSite(t *testing.T, ahead time.Duration, test func(*datedSite)) {
	bubble(t, func(t *testing.T) {
		s := &datedSite{t: t, dir: t.TempDir()}
		s.Set(ahead)
		s.start(s.Boot())
		test(s)
	})
}

func TestUnsentMessagesLeaveWithTrueTimes(t *testing.T) {
	fixture.Slow(t)
	for name, set := range map[string]func(*datedSite){
		"running": func(s *datedSite) { s.Set(0) },
		"twice": func(s *datedSite) {
			s.Set(time.Hour)
			time.Sleep(6 * time.Second)
			s.Set(0)
		},
		"between processes": func(s *datedSite) {
			s.kill()
			s.Set(0)
			s.start(s.Restart())
		},
		"before a reboot": func(s *datedSite) {
			s.Set(0)
			time.Sleep(6 * time.Second)
			s.kill()
			s.start(s.Boot())
		},
	} {
		for _, ahead := range []time.Duration{unsetClock, -30 * time.Minute, 20 * time.Second} {
			t.Run(fmt.Sprint(name, " ", ahead), func(t *testing.T) {
				withDatedSite(t, ahead, func(s *datedSite) {
					s.read()
					s.read()
					set(s)
					s.read()
					s.serve()
					s.expect("", 0, 0, 0)
				})
			})
		}
	}
}

func TestUnansweredMessageKeepsItsTime(t *testing.T) {
	fixture.Slow(t)
	withDatedSite(t, -time.Hour, func(s *datedSite) {
		s.silent.Store(true)
		s.serve()
		s.read()
		s.Set(0)
		time.Sleep(10 * time.Second)
		s.kill()
		s.start(s.Boot())
		s.silent.Store(false)
		s.expect("dated between 2055-12-31T23:00:00Z and", -time.Hour)
	})
}

func TestUnansweredMessageKeepsItsCorrection(t *testing.T) {
	fixture.Slow(t)
	withDatedSite(t, unsetClock, func(s *datedSite) {
		s.read()
		s.Set(20 * time.Second)
		s.silent.Store(true)
		s.serve()
		s.expect("", 20*time.Second)
		s.kill()
		s.Set(0)
		s.start(s.Restart())
		s.silent.Store(false)
		s.expect("", 20*time.Second)
	})
}

func TestReplayHasTrueTimes(t *testing.T) {
	withDatedSite(t, unsetClock, func(s *datedSite) {
		s.serve()
		s.read()
		s.Set(0)
		s.expect("but arose between 2056-01-01T00:00:00Z and", unsetClock)
		sure(s.edge.sidecar.router.Lanes.Replay(t.Context(), "up", "", time.Unix(0, 0)))
		sure(s.edge.sidecar.router.Lanes.DismissProblems("timestamps"))
		s.expect("", unsetClock, 0)
	})
}

func TestBootWithoutDateIsReportedUntilDismissed(t *testing.T) {
	fixture.Slow(t)
	withDatedSite(t, unsetClock, func(s *datedSite) {
		s.read()
		s.read()
		s.kill()
		s.start(s.Boot())
		s.read()
		s.Set(0)
		s.serve()
		s.expect("between 1971-01-22T00:00:00Z and 1971-01-22T00:00:03Z", unsetClock, unsetClock, 0)
		sure(s.edge.sidecar.router.Lanes.DismissProblems(""))
		s.edge.stop()
		s.start(s.Boot())
		s.expect("", unsetClock, unsetClock, 0)
	})
}

func TestPauseMovesNoSynchronizedTime(t *testing.T) {
	fixture.Slow(t)
	withDatedSite(t, unsetClock, func(s *datedSite) {
		s.read()
		s.Synchronize()
		s.read()
		s.Set(time.Hour)
		s.edge.spool.Clock().Observe("a replica", s.Now(), 0)
		s.read()
		s.serve()
		s.expect("", 0, 0, time.Hour)
	})
}

// Both hosts boot at the time of their shutdown, and are set later.
func TestWrongClocksConfirmEachOther(t *testing.T) {
	fixture.Slow(t)
	for _, heardAgain := range []bool{true, false} {
		withDatedSite(t, -time.Hour, func(s *datedSite) {
			hear := func() { s.edge.spool.Clock().Observe("upstream core", s.Now(), 0) }
			hear()
			s.read()
			s.Set(20 * time.Second)
			s.read()
			s.Set(0)
			if heardAgain {
				hear()
				s.serve()
				s.expect("", 0, 0)
				return
			}
			s.serve()
			s.expect("", -time.Hour, 0)
			hear()
			s.expect("but arose between 2056-01-01T00:00:00Z and", -time.Hour, 0)
		})
	}
}

func TestUpstreamDatesMessagesWhileTheClockIsNotSet(t *testing.T) {
	fixture.Slow(t)
	withDatedSite(t, unsetClock, func(s *datedSite) {
		s.read()
		s.edge.spool.Clock().Observe("upstream core", time.Now(), 0)
		s.serve()
		s.read()
		s.expect("", 0, 0)
		s.Set(0)
		s.read()
		s.expect("", 0, 0, 0)
	})
}

// The hosts take turns on one store, as the masters of a pair do.
func TestStepOfAFormerMasterIsReportedInItsNextTerm(t *testing.T) {
	fixture.Slow(t)
	withDatedSite(t, -2*time.Hour, func(s *datedSite) {
		former := s.edge.spool.Clock()
		s.read()
		s.Set(-time.Hour)
		s.serve()
		s.expect("", -time.Hour)
		s.edge.stop()
		s.start(new(hostclock.Host).Boot())
		s.Set(0)
		s.read()
		s.expect("", -time.Hour, 0)
		s.edge.stop()
		s.start(former)
		former.Observe("upstream core", time.Now(), 0)
		s.expect("but arose between 2056-01-01T00:00:00Z and", -time.Hour, 0)
	})
}

func TestClockThatARebootCorrectsIsReported(t *testing.T) {
	fixture.Slow(t)
	withDatedSite(t, time.Hour, func(s *datedSite) {
		s.tellsTime.Store(true)
		s.serve()
		s.read()
		s.expect("", time.Hour)
		s.kill()
		s.Set(0)
		s.start(s.Boot())
		s.expect("dated between 2056-01-01T01:00:00Z and", time.Hour)
	})
}

func TestOnlyTheBornTimeOfAnInputIsCorrected(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var host hostclock.Host
		var online atomic.Bool
		shifts := make(chan time.Duration, 2)
		up := newScript(func(_ int, _ string, batch []message.Message) verdict {
			if !online.Load() {
				return verdict{}
			}
			for _, m := range batch {
				var landed message.Message
				_, _, _ = cargo.NextEntry(cargo.AppendEntry(nil, &m, 0), &landed)
				shifts <- time.Duration(landed.BornTimestamp-m.BornTimestamp) * time.Millisecond
			}
			return take(len(batch))
		})
		host.Set(unsetClock)
		i := start(t, t.TempDir(), map[string]forward.Sender{"up": up}, func(s *setup) { s.Spool.Clock, s.DefaultQueues = host.Boot(), 1 })
		i.must("readings", "from an input")
		own := message.Message{Body: []byte("from a producer"), BornTimestamp: host.Now().UnixMilli()}
		sure(i.sidecar.engine.Put(t.Context(), "readings", i.sidecar.RocketMQAddr(), []message.Message{own}))
		host.Set(0)
		synctest.Wait()
		online.Store(true)
		if input, producer := <-shifts, <-shifts; input != -unsetClock || producer != 0 {
			t.Errorf("the born time of the input has moved by %v, and that of the producer by %v", input, producer)
		}
	})
}

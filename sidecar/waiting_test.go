package sidecar

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/internal/commands/tracking"
	"github.com/sluicemq/sluice/sidecar/internal/commands/waiting"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A commandedEdge stores its commands in the topic orders, and deletes what it need not keep after a minute.
type commandedEdge struct {
	*instance
	commander
	t      *testing.T
	dir    string
	change func(*setup) // may be nil
}

func withCommandedEdge(t *testing.T, test func(*testing.T, *commandedEdge)) {
	fixture.Slow(t)
	withCommanders(t, func(t *testing.T, c commander) {
		c.sub.To = "orders"
		test(t, &commandedEdge{commander: c, t: t, dir: t.TempDir()})
	})
}

// restart runs a pass of retention before anything else has had a turn.
func (e *commandedEdge) restart() {
	if e.instance != nil {
		e.stop()
	}
	e.instance = start(e.t, e.dir, map[string]forward.Sender{"core": e.sender()}, func(s *setup) {
		s.Spool.SegmentBytes, s.Spool.MaxMessageBytes, s.Spool.MaxAge = 64<<10, 32<<10, time.Minute
		s.Downlinks, s.DefaultQueues, s.Lanes[0].Topics = downlink.Settings{"d": e.sub}, 1, []string{"orders"}
		if e.change != nil {
			e.change(s)
		}
	})
	fixture.Must(e.t, e.spool.Retain(e.t.Context()))
}

func (e *commandedEdge) fetch(bodies ...string) {
	for _, body := range bodies {
		e.publish(body, "")
	}
	e.restart()
	await(e.t, "the commands", func() bool { return e.downlink().Stored == int64(len(bodies)) })
}

// wantOldest lets the store's max_age end for all present messages, and checks the offset of the oldest command.
func (e *commandedEdge) wantOldest(want int64) {
	e.t.Helper()
	for range 6 {
		e.must("readings", strings.Repeat("x", 15<<10))
	}
	e.sidecar.router.Unrouted.NoteReader("readings") // otherwise they would keep their segments
	time.Sleep(3 * time.Minute)
	if got := e.spool.Queue("orders", 0).Min(); got != want || e.reports("messages-missed", "orders") {
		e.t.Fatalf("the commands begin at %d, want %d; the problems are %v", got, want, e.sidecar.Status().Problems)
	}
}

func (e *commandedEdge) pull(offset int64, tags string) {
	e.request(protocol.PullMessage, &protocol.PullMessageRequest{
		ConsumerGroup: []byte("g"), Topic: []byte("orders"), QueueOffset: offset, MaxMsgNums: 25, SysFlag: protocol.PullSubscription, Subscription: []byte(tags),
	}, nil)
}

func (e *commandedEdge) commit(offset int64) {
	e.request(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequest{ConsumerGroup: "g", Topic: "orders", CommitOffset: offset}, nil)
}

func (e *commandedEdge) consume(commands int64) {
	for offset := int64(0); offset < commands; offset += 25 {
		e.pull(offset, "*")
	}
	e.commit(commands)
}

func TestCommandsWaitThroughRestartsWhateverTheirNumber(t *testing.T) {
	withCommandedEdge(t, func(t *testing.T, e *commandedEdge) {
		e.fetch(numbered("c", 2500)...)
		e.wantOldest(0)
		for range 3 {
			e.restart()
		}
		e.wantOldest(0)
		e.consume(2500)
		e.wantOldest(2500)
	})
}

func TestCommandsWaitWithoutTheirSavedStateAndTheirDownlink(t *testing.T) {
	withCommandedEdge(t, func(t *testing.T, e *commandedEdge) {
		e.fetch("open", "close")
		e.wantOldest(0)
		e.stop()
		for _, name := range []string{waiting.Path, tracking.Path} { // as a release without them leaves the store
			for _, path := range sure(filepath.Glob(filepath.Join(e.dir, name+"*"))) {
				fixture.Must(t, os.Remove(path))
			}
		}
		e.restart()
		e.wantOldest(0)
		e.change = func(s *setup) { s.Downlinks = nil }
		e.restart()
		e.wantOldest(0)
		e.events("?from=first", "").want("open", "close")
		e.restart()
		e.wantOldest(2)
		e.restart()
		time.Sleep(time.Second)
		if e.sidecar.waiting.Has("orders") {
			t.Error("a topic without a downlink or a command is still reviewed")
		}
	})
}

func TestOnlyCommandsWaitInTheirTopic(t *testing.T) {
	withCommandedEdge(t, func(_ *testing.T, e *commandedEdge) {
		e.publish("soon over", "30s")
		e.restart()
		time.Sleep(time.Second)
		e.must("orders", "from a local producer")
		e.wantOldest(2)
	})
}

func TestARouteConsumesWhatIsNotFromTheTopicOfCommands(t *testing.T) {
	withCommandedEdge(t, func(_ *testing.T, e *commandedEdge) {
		e.change = func(s *setup) {
			other := s.Upstreams["core"]
			other.Name, other.Sender = "other", newScript(nil)
			s.Upstreams["other"], s.Lanes[0].Upstream = other, "other"
		}
		e.fetch("open")
		e.wantOldest(map[string]int64{"commands": 0, "sluice.commands": 1}[e.sub.From])
	})
}

func TestCommandsThatMustGoAreReportedUntilDismissed(t *testing.T) {
	withCommandedEdge(t, func(t *testing.T, e *commandedEdge) {
		e.change = func(s *setup) { s.Spool.MaxBytes = 512 << 10 }
		e.fetch("first")
		for range 60 {
			e.publish(strings.Repeat("x", 15<<10), "")
			time.Sleep(time.Second)
		}
		e.restart()
		want := fmt.Sprintf("may have missed up to %d", e.spool.Queue("orders", 0).Min())
		time.Sleep(time.Second)
		if got := fmt.Sprint(e.sidecar.Status().Problems); !strings.Contains(got, want) {
			t.Fatalf("the problems are %s, want %q", got, want)
		}
		sure(e.sidecar.waiting.DismissProblems("orders"))
		e.restart()
		if e.reports("messages-missed", "orders") {
			t.Error("the report is back")
		}
	})
}

func TestNoPowerCutReleasesAWaitingCommand(t *testing.T) {
	withCommandedEdge(t, func(t *testing.T, e *commandedEdge) {
		rng := rand.New(rand.NewPCG(1, 2))
		for range 10 {
			disk, left := sure(faultfs.New(e.dir)), filepath.Join(t.TempDir(), "left")
			e.change = func(s *setup) { s.Spool.FS, s.FS = disk, disk }
			e.publish("open", "")
			e.restart()
			e.must("readings", strings.Repeat("x", 30<<10))
			time.Sleep(time.Duration(rng.IntN(90)) * time.Second)
			fixture.Must(t, disk.Crash(rng, left))
			e.stop()
			e.dir, e.change = left, nil
		}
		e.restart()
		e.wantOldest(0)
	})
}

// The group passes the second command after a power cut, and the edge has no record that it was handed out.
func TestAPowerCutKeepsAPassedCommandOnlyIfItMayHaveBeenSkipped(t *testing.T) {
	for name, c := range map[string]struct {
		before, after func(*commandedEdge)
		wantOldest    int64
	}{
		"taken":             {func(e *commandedEdge) { e.pull(1, "*") }, func(*commandedEdge) {}, 2},
		"filtered before":   {func(e *commandedEdge) { e.pull(1, "other"); time.Sleep(2 * time.Second) }, func(*commandedEdge) {}, 1},
		"filtered later":    {func(*commandedEdge) {}, func(e *commandedEdge) { e.pull(1, "other") }, 1},
		"skipped by a seek": {func(e *commandedEdge) { e.commit(2); time.Sleep(2 * time.Minute) }, func(*commandedEdge) {}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Slow(t)
			bubble(t, func(t *testing.T) { // only the commands from RocketMQ have states
				e := &commandedEdge{commander: rocketCommander(t), t: t, dir: t.TempDir()}
				e.sub.To = "orders"
				disk, left := sure(faultfs.New(e.dir)), filepath.Join(t.TempDir(), "left")
				e.change = func(s *setup) { s.Spool.FS, s.FS = disk, disk }
				e.fetch("first")
				e.consume(1)
				e.publish("second", "")
				time.Sleep(time.Minute)
				c.before(e)
				fixture.Must(t, disk.Crash(rand.New(rand.NewPCG(1, 2)), left))
				e.stop()
				e.dir, e.change = left, nil
				e.restart()
				c.after(e)
				e.commit(2)
				e.wantOldest(c.wantOldest)
			})
		})
	}
}

// A power cut under flush: async can take consumed commands from the log, and leave the file that has passed them.
func TestSavedOffsetBeyondTheLogReleasesNoNewCommand(t *testing.T) {
	withCommandedEdge(t, func(t *testing.T, e *commandedEdge) {
		e.fetch("open")
		e.stop()
		const ahead = `{"topics": {"orders": {"queues": {"0": {"offset": 5, "read_to": 5}}}}}`
		file := state.NewFile(segment.OS(), filepath.Join(e.dir, waiting.Path), slog.New(slog.DiscardHandler))
		fixture.Must(t, file.Save(state.JSON(json.RawMessage(ahead))))
		e.fetch("close")
		e.wantOldest(1)
	})
}

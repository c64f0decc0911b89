package sidecar

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/rocketmq"
	"github.com/sluicemq/sluice/upstream/streams"
)

func (c *cluster) newSender() forward.Sender {
	c.t.Helper()
	sender, err := rocketmq.New(rocketmq.Options{NameServers: []string{c.namesrv}, Network: network})
	if err != nil {
		c.t.Fatal(err)
	}
	return sender
}

// backup copies the broker's store, and returns a function that restarts the broker on that copy.
func (c *cluster) backup() (restore func()) {
	c.stop()
	copied := c.t.TempDir()
	if err := os.CopyFS(copied, os.DirFS(c.dir)); err != nil {
		c.t.Fatal(err)
	}
	c.start()
	return func() {
		c.stop()
		c.dir = copied
		c.start()
	}
}

func (c *cluster) bodiesOf(topic string) (bodies []string) {
	for _, m := range c.read(topic)[0] {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func (c *cluster) wantBodies(topic, want string) {
	c.t.Helper()
	if got := strings.Join(c.bodiesOf(topic), " "); got != want {
		c.t.Errorf("topic %s has %q, want %q", topic, got, want)
	}
}

func (i *instance) forward(upstream, topic, words string) {
	i.t.Helper()
	i.mustLines(topic, "", strings.Fields(words)...)
	i.drained(upstream, topic)
}

func (i *instance) wantHealth(want storestatus.Verdict) {
	i.t.Helper()
	synctest.Wait() // for the first contact with the upstream
	if r := i.sidecar.Status(); r.Status != want {
		i.t.Errorf("status %s with problems %q, want %s", r.Status, r.Problems, want)
	}
}

func singleQueue(s *setup) { s.DefaultQueues = 1 }

func TestARestoredBrokerGetsWhatItLostEvenWithoutTraffic(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core, dir := startCluster(t), t.TempDir()
		s := start(t, dir, map[string]forward.Sender{"core": core.newSender()}, singleQueue)
		s.forward("core", "busy", "a b")
		s.forward("core", "idle", "a")
		restore := core.backup()
		s.forward("core", "busy", "c")
		s.forward("core", "idle", "b c")
		s.forward("core", "young", "a b")
		s.stop()
		restore()
		s = start(t, dir, map[string]forward.Sender{"core": core.newSender()}, singleQueue)
		time.Sleep(time.Minute)
		s.forward("core", "busy", "d")
		core.wantBodies("busy", "a b c d")
		core.wantBodies("idle", "a b c")
		core.wantBodies("young", "a b")
		s.wantHealth(storestatus.OK)
	})
}

func TestALossBeyondTheSpoolIsAProblemUntilItIsDismissed(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core, dir := startCluster(t), t.TempDir()
		s := start(t, dir, map[string]forward.Sender{"core": core.newSender()}, singleQueue)
		s.forward("core", "t", "a")
		restore := core.backup()
		s.forward("core", "t", "b c d")
		s.spool.Queue("t", 0).GiveUp(3) // as retention would
		restore()
		s.forward("core", "t", "e")
		core.wantBodies("t", "a d e")
		gaps := s.sidecar.router.Streams.Gaps().Gaps
		if len(gaps) != 1 || gaps[0].Cause != streams.UpstreamLost || gaps[0].From != 1 || gaps[0].To != 3 {
			t.Errorf("gaps %+v", gaps)
		}
		s.stop()
		s = start(t, dir, map[string]forward.Sender{"core": core.newSender()}, singleQueue)
		s.wantHealth(storestatus.Degraded)
		if n, err := s.sidecar.router.Lanes.DismissProblems("other"); n != 0 || err != nil {
			t.Errorf("dismissed %d of another upstream: %v", n, err)
		}
		if n, err := s.sidecar.router.Lanes.DismissProblems("core"); n != 1 || err != nil {
			t.Errorf("dismissed %d: %v", n, err)
		}
		s.wantHealth(storestatus.OK)
	})
}

func overtakingOnASlowLink(s *setup) {
	u := s.Upstreams["core"]
	u.FreshShare, u.Profiles = 0.3, map[string]lanes.Profile{lanes.DefaultProfile: {Rate: 4000}}
	s.Upstreams["core"], s.DefaultQueues = u, 1
	s.Streams.Policies = []streams.Policy{{Name: "all", Topics: []string{"*"}, Order: streams.OrderNone, Compression: "none"}}
}

func TestLostMessagesThatHadOvertakenAreSentAgain(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core := startCluster(t)
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": core.newSender()}, overtakingOnASlowLink)
		want := numbered("old", 300)
		s.mustLines("t", "", want...)
		time.Sleep(3 * time.Second)
		restore := core.backup()
		for _, body := range numbered("live", 10) {
			time.Sleep(500 * time.Millisecond)
			s.must("t", body)
			want = append(want, body)
		}
		time.Sleep(time.Minute)
		s.forward("core", "t", "last")
		if got := core.bodiesOf("t"); slices.Index(got, want[len(want)-1]) > slices.Index(got, want[299]) {
			t.Fatal("nothing has overtaken")
		}
		restore()
		time.Sleep(2 * time.Minute)
		got := core.bodiesOf("t")
		for _, body := range append(want, "last") {
			if !slices.Contains(got, body) {
				t.Fatalf("%s is missing", body)
			}
		}
		s.wantHealth(storestatus.OK)
	})
}

func TestReplaySendsAgainFromATimeAndReportsIt(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core := startCluster(t)
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": core.newSender()}, singleQueue)
		s.forward("core", "t", "a b")
		time.Sleep(time.Hour)
		s.forward("core", "t", "c d")
		s.forward("core", "other", "x")
		if n, err := s.sidecar.router.Lanes.Replay(t.Context(), "core", "t*", time.Now().Add(-time.Minute)); n != 2 || err != nil {
			t.Fatalf("replayed %d: %v", n, err)
		}
		s.forward("core", "t", "e")
		core.wantBodies("t", "a b c d c d e")
		core.wantBodies("other", "x")
		ranges := s.sidecar.router.Lanes.Status().Upstreams[0].Sender.Ranges
		if len(ranges) != 1 || ranges[0].Cause != forward.CauseReplay || ranges[0].From != 2 || ranges[0].To != 4 {
			t.Errorf("ranges %+v", ranges)
		}
	})
}

func TestMovingToAnotherClusterIsNoLoss(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		old, next := startCluster(t), startCluster(t) // their brokers have the same name
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": old.newSender()}, singleQueue)
		s.forward("core", "t", "a b")
		settings := s.sidecar.Settings()
		u := settings.Upstreams["core"]
		u.Sender = next.newSender()
		settings.Upstreams = map[string]lanes.Upstream{"core": u}
		s.sidecar.Apply(settings)
		time.Sleep(time.Minute)
		s.forward("core", "t", "c")
		next.wantBodies("t", "c")
		s.wantHealth(storestatus.OK)
	})
}

// forgetNotes returns a function that puts the current edge.json and manifest back into a stopped sidecar's store,
// as if it had crashed instead.
func forgetNotes(t *testing.T, dir string) (crash func()) {
	saved := map[string][]byte{}
	names, _ := filepath.Glob(filepath.Join(dir, "edge.json*"))
	for _, name := range append(names, filepath.Join(dir, "manifest")) {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		saved[name] = text
	}
	return func() {
		names, _ := filepath.Glob(filepath.Join(dir, "edge.json*"))
		var err error
		for _, name := range names {
			err = errors.Join(err, os.Remove(name))
		}
		for name, text := range saved {
			err = errors.Join(err, os.WriteFile(name, text, 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestALossIsFoundAfterACrashOfTheSidecarButFilteredMessagesAreNone(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core, dir := startCluster(t), t.TempDir()
		filtering := func(s *setup) { s.DefaultQueues, s.Lanes[0].Filter = 1, "TAGS IS NULL" }
		s := start(t, dir, map[string]forward.Sender{"core": core.newSender()}, filtering)
		s.forward("core", "lost", "a")
		s.forward("core", "filtered", "a")
		restore := core.backup()
		s.forward("core", "lost", "b c")
		s.must("filtered", "x", "X-Sluice-Tag", "debug")
		s.drained("core", "filtered")
		crash := forgetNotes(t, dir)
		s.stop()
		crash()
		restore()
		s = start(t, dir, map[string]forward.Sender{"core": core.newSender()}, filtering)
		time.Sleep(time.Minute)
		core.wantBodies("lost", "a b c")
		core.wantBodies("filtered", "a")
		ranges := s.sidecar.router.Lanes.Status().Upstreams[0].Sender.Ranges
		if len(ranges) != 1 || ranges[0].Source.Topic != "lost" || ranges[0].From != 1 {
			t.Errorf("ranges %+v", ranges)
		}
	})
}

func TestADroppedDeadLetterIsNoLossAfterACrashOfBothSides(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core, dir := startCluster(t), t.TempDir()
		s := start(t, dir, map[string]forward.Sender{"core": core.newSender()}, singleQueue)
		s.forward("core", "t", "a "+strings.Repeat("x", 65<<10))
		sure(s.sidecar.router.Letters.Drop(t.Context(), deadletters.Selection{}))
		time.Sleep(time.Minute)
		crash := forgetNotes(t, dir)
		s.stop()
		crash()
		core.stop()
		core.start()
		s = start(t, dir, map[string]forward.Sender{"core": core.newSender()}, singleQueue)
		time.Sleep(time.Minute)
		core.wantBodies("t", "a")
		if ranges := s.sidecar.router.Lanes.Status().Upstreams[0].Sender.Ranges; len(ranges) != 0 {
			t.Errorf("ranges %+v", ranges)
		}
		s.wantHealth(storestatus.OK)
	})
}

func TestAReplayedDeadLetterIsNoLossAfterACrashOfBothSides(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core, dir := startCluster(t), t.TempDir()
		padding := func(s *setup) { s.DefaultQueues, s.Lanes[0].Body = 1, "{body}"+strings.Repeat("x", 40<<10) }
		s := start(t, dir, map[string]forward.Sender{"core": core.newSender()}, padding)
		s.forward("core", "t", "a "+strings.Repeat("b", 30<<10))
		s.parked("core", 1)
		crash := forgetNotes(t, dir)
		s.stop()
		crash()
		core.stop()
		core.start()
		s = start(t, dir, map[string]forward.Sender{"core": core.newSender()}, singleQueue)
		sure(s.sidecar.router.Letters.Replay(deadletters.Selection{}))
		time.Sleep(time.Minute)
		s.parked("core", 0)
		if got, ranges := len(core.bodiesOf("t")), s.sidecar.router.Lanes.Status().Upstreams[0].Sender.Ranges; got != 2 || len(ranges) != 0 {
			t.Errorf("%d messages upstream, ranges %+v", got, ranges)
		}
	})
}

func TestARenameAfterACrashKeepsTheBrokersCursorOfAQueueWithoutASavedOne(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core, dir := startCluster(t), t.TempDir()
		s := start(t, dir, map[string]forward.Sender{"core": core.newSender()}, singleQueue)
		s.forward("core", "t", "a b")
		time.Sleep(time.Second)
		if err := s.spool.RemoveCursors("core", s.spool.Queue("t", 0)); err != nil {
			t.Fatal(err)
		}
		s.stop()
		s = start(t, dir, map[string]forward.Sender{"central": core.newSender()}, singleQueue)
		s.forward("central", "t", "c")
		core.wantBodies("t", "a b c")
	})
}

func TestARestoreToBeforeAReplayIsAPossibleLossOfOlderMessages(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core := startCluster(t)
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": core.newSender()}, singleQueue)
		s.forward("core", "t", "a")
		restore := core.backup()
		s.forward("core", "t", "b")
		time.Sleep(time.Minute)
		s.forward("core", "t", "c")
		if _, err := s.sidecar.router.Lanes.Replay(t.Context(), "core", "", time.Now().Add(-time.Second)); err != nil {
			t.Fatal(err)
		}
		s.drained("core", "t")
		restore()
		s.forward("core", "t", "d")
		core.wantBodies("t", "a c d")
		s.wantHealth(storestatus.Degraded)
		if _, err := s.sidecar.router.Lanes.Replay(t.Context(), "core", "", time.Now().Add(-time.Hour)); err != nil {
			t.Fatal(err)
		}
		s.drained("core", "t")
		core.wantBodies("t", "a c d a b c d")
		s.wantHealth(storestatus.OK)
	})
}

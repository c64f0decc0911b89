package broker

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestPowerCutDuringARelease(t *testing.T) {
	fixture.Slow(t)
	for name, change := range map[string]func(*Options, *spool.Options){
		"broker": func(o *Options, _ *spool.Options) { o.Deduplicate = true },
		"async":  func(_ *Options, so *spool.Options) { so.Flush = spool.FlushAsync },
		"sidecar": func(o *Options, _ *spool.Options) {
			o.ForwardDelayed, o.UpstreamDelays = true, func(string) bool { return false }
		},
	} {
		t.Run(name, func(t *testing.T) { simulate(t, func(t *testing.T) { testPowerCutDuringARelease(t, change) }) })
	}
}

func testPowerCutDuringARelease(t *testing.T, change func(*Options, *spool.Options)) {
	dir := t.TempDir()
	disk, err := faultfs.New(dir)
	fixture.Must(t, err)
	small := func(o *Options, so *spool.Options) { change(o, so); so.SegmentBytes = 128 << 10 }
	e := start(t, dir, func(o *Options, so *spool.Options) { small(o, so); o.FS, so.FS = disk, disk })
	want := map[string][]string{}
	for topic, delay := range map[string]string{"timer": "TIMER_DELAY_MS=5200", "level": "DELAY=2", "%RETRY%g": "DELAY=2"} {
		for i := range 8 { // one batch of several pages, so that a cut can tear it
			want[topic] = append(want[topic], fmt.Sprint(i))
			e.mustSend(topic, 0, encoded(delay+" PAD="+strings.Repeat("x", 1000)), fmt.Sprint(i))
		}
	}
	time.Sleep(4 * time.Second)
	var mu sync.Mutex
	var images []string
	rng := rand.New(rand.NewPCG(1, 2))
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		mu.Lock()
		defer mu.Unlock()
		cuts := map[faultfs.Kind]int{faultfs.Write: 1, faultfs.Sync: 2}[op.Kind]
		for range cuts {
			images = append(images, filepath.Join(t.TempDir(), "cut"))
			if err := disk.Crash(rng, images[len(images)-1]); err != nil {
				t.Error(err)
			}
		}
		return nil
	})
	time.Sleep(3 * time.Second)
	disk.SetHook(nil)
	e.stop()
	if len(images) < 10 {
		t.Fatalf("only %d cuts", len(images))
	}
	for i, image := range images {
		e := start(t, image, small)
		time.Sleep(2 * time.Second)
		for topic := range want {
			if got := bodies(e.pullAll(topic, 0, 0)); !slices.Equal(got, want[topic]) {
				t.Fatalf("cut %d: %s has %q", i, topic, got)
			}
		}
		e.leave()
		e.stop()
	}
}

func TestDelayedMessageFromAnEdgeIsReleasedOnceAndKeepsItsMark(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		time.Sleep(300 * time.Millisecond) // between two saves
		e.must(protocol.LandMessages, e.openLanding("t"),
			slices.Concat(landEntry(0, encoded("DELAY=2"), "level"), landEntry(1, encoded("TIMER_DELAY_MS=5100"), "timer")))
		e.awaitMax("t", 0, 2)
		e = start(t, e.crashCopy(t), nil)
		time.Sleep(time.Minute)
		var tally protocol.LandedTally
		e.unmarshal(e.must(protocol.TallyLanded, &protocol.TallyLandedRequest{OpenLandingRequest: landingTo("t"), To: 2}, nil), &tally)
		if got := bodies(e.pullAll("t", 0, 0)); len(got) != 2 || len(tally.Runs) != 1 || tally.Runs[0].Count != 2 {
			t.Errorf("the topic has %q, and the edge's tally is %+v", got, tally)
		}
	})
}

func TestCommittedMessageWithADelayIsReleasedOnce(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createTopic("t", 2)
		end := e.half("t", "half", encoded(message.PropertyTimerDelayMillis+"=100"))
		e.must(protocol.EndTransaction, end, nil)
		e.awaitMax("t", 1, 1)
		e = start(t, e.crashCopy(t), nil)
		e.call(protocol.EndTransaction, end, nil)
		time.Sleep(time.Minute)
		if got := bodies(e.pullAll("t", 1, 0)); len(got) != 1 {
			t.Errorf("the topic has %q", got)
		}
	})
}

package node_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/streams"
)

// recordsDeletion matches the files that change when a broker deletes a segment, and when its route records that.
var recordsDeletion = regexp.MustCompile(`/broker/(checkpoint|spare|streams\.json|cursors\.)`)

func TestPowerCutLeavesEachMessageOfABrokersRouteOrItsGap(t *testing.T) {
	fixture.Slow(t)
	small := []string{"broker.store.segment=128KiB", "broker.store.max_bytes=384KiB", "broker.max_message=16KiB", deleteUnread}
	bodies, numbers := padded(0, 190)
	var images []string
	parent := t.TempDir()
	fixture.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		disk, err := faultfs.New(dir)
		must(t, err)
		core := newRoutingCore(t, append(small, "data="+dir)...)
		core.options.FS = disk
		core.kafka.Stop()
		core.start(kafkaRoute(core.kafka)).send("demo", bodies[:90]...)
		var mu sync.Mutex
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if (op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir) && recordsDeletion.MatchString(op.Name) {
				mu.Lock()
				defer mu.Unlock()
				images = append(images, filepath.Join(parent, fmt.Sprint(len(images))))
				if err := disk.Crash(rand.New(rand.NewPCG(uint64(len(images)), 1)), images[len(images)-1]); err != nil {
					t.Error(err)
				}
			}
			return nil
		})
		core.send("demo", bodies[90:150]...)
		core.send("demo", bodies[150:]...)
		disk.SetHook(nil)
	})
	if len(images) < 8 {
		t.Fatalf("only %d steps were seen", len(images))
	}
	for _, image := range images {
		fixture.Bubble(t, func(t *testing.T) {
			core := newRoutingCore(t, append(small, "data="+image)...)
			core.start(kafkaRoute(core.kafka))
			time.Sleep(time.Minute)
			var gaps streams.Gaps
			core.controlJSON("GET", "/v1/gaps", &gaps)
			recorded := slices.DeleteFunc(gaps.Gaps, func(g streams.Gap) bool { return g.Topic != "demo" })
			var lost int
			for _, g := range recorded {
				lost += int(g.Count)
			}
			arrived := valuesAt(core.kafka, "demo")
			stored := lost + len(arrived)
			if stored < 90 || stored > len(numbers) {
				t.Fatalf("image %s: %d messages have arrived, and %d count as lost", filepath.Base(image), len(arrived), lost)
			}
			// The start's retention can overtake the route again, so a gap may follow a message that has arrived.
			var want []string
			for n, number := range numbers[:stored] {
				inGap := slices.ContainsFunc(recorded, func(g streams.Gap) bool { return g.From <= int64(n) && int64(n) < g.To })
				if !inGap || slices.Contains(arrived, number) {
					want = append(want, number)
				}
			}
			core.expectAtKafka(want...)
		})
	}
}

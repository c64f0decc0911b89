package delay

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// TestPowerCutBeforeTheFlushOfWhatCame: where nobody waits for flushes, a message that was on
// disk for long comes once when the power goes just after it was delivered, or stored anew.
func TestPowerCutBeforeTheFlushOfWhatCame(t *testing.T) {
	fixture.Slow(t)
	async := func(_ *Options, so *spool.Options) {
		so.Flush, so.FlushInterval, so.SegmentBytes = spool.FlushAsync, time.Minute, 64<<10
	}
	for _, moves := range []bool{false, true} {
		fixture.Bubble(t, func(t *testing.T) {
			dir, c := t.TempDir(), newClock()
			disk, err := faultfs.New(dir)
			if err != nil {
				t.Fatal(err)
			}
			s := start(t, dir, c.wall, async, func(o *Options, so *spool.Options) { o.FS, so.FS = disk, disk })
			due, level := 10*time.Second, "3"
			if moves {
				due, level = 3*time.Hour, "18"
			}
			s.send(at(c.ms.Load()+due.Milliseconds(), "timer"), mail("level", message.PropertyDelay, level))
			if moves {
				flood(t, s, 100<<10)
			}
			time.Sleep(2 * time.Minute) // all of it is on disk
			var mu sync.Mutex
			var cuts []string
			told := false // the last call was about progress, or what a segment needs to go
			disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
				mu.Lock()
				defer mu.Unlock()
				if told && len(cuts) < 20 {
					cut := filepath.Join(t.TempDir(), fmt.Sprint("cut", len(cuts)))
					if err := disk.Crash(rand.New(rand.NewPCG(uint64(len(cuts)), 0)), cut); err != nil {
						t.Error(err)
					}
					cuts = append(cuts, cut)
				}
				told = strings.Contains(op.Name, "timer") || strings.Contains(op.Name, "delayOffset") || op.Kind == faultfs.Remove
				return nil
			})
			if moves {
				disk.SetFree(8e9) // of 1 TB: the oldest file has to go
				time.Sleep(5 * time.Second)
			} else {
				c.add(due)
				s.await(2)
			}
			disk.SetHook(nil)
			s.stop()
			if len(cuts) < 3 {
				t.Fatalf("%d cuts", len(cuts))
			}
			for _, cut := range cuts {
				again := start(t, cut, c.wall, async)
				c.add(4 * time.Hour)
				again.wantOnce("timer", "level")
				again.stop()
				_ = os.RemoveAll(cut)
			}
		})
	}
}

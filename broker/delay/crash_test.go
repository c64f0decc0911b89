package delay

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// promises are what was answered until a moment.
type promises struct {
	sent     map[string]int64 // body → when it is due, ms
	recalled map[string]bool  // true once that was answered
}

func (p *promises) clone() promises { return promises{maps.Clone(p.sent), maps.Clone(p.recalled)} }

// check demands that everything promised was kept, on a store where all is due.
func (p *promises) check(t *testing.T, s *store) {
	t.Helper()
	came := map[string]int{}
	for _, m := range s.came() {
		body := string(m.Body)
		came[body]++
		if due, ok := p.sent[body]; ok && m.StoreTimestamp < due {
			t.Errorf("%s came %d ms early", body, due-m.StoreTimestamp)
		}
	}
	doubles, lost := 0, 0
	for body := range p.sent {
		recalled, asked := p.recalled[body]
		switch n := came[body]; {
		case recalled && n > 0:
			t.Errorf("%s was taken back and came", body)
		case !asked && n == 0:
			lost++
		case n > 1:
			doubles += n - 1
		}
	}
	if lost > 0 || doubles > 0 {
		t.Errorf("of %d messages %d did not come, %d came once more", len(p.sent), lost, doubles)
	}
}

// traffic sends delayed messages of all kinds, takes some back and lets the time go on.
func traffic(t *testing.T, s *store, c *clock, rng *rand.Rand, kept func(func(*promises))) {
	t.Helper()
	for i := range 12 {
		for j := range 15 {
			body := fmt.Sprintf("%d/%d", i, j)
			now := c.ms.Load()
			delay := int64(rng.IntN(20_000))
			m := at(now+delay, body)
			switch {
			case j%5 == 0:
				m, delay = mail(body, message.PropertyDelay, strconv.Itoa(1+j%3)), s.o.Levels.Of(1+j%3).Milliseconds()
			case j%5 == 1:
				delay += 3 * 24 * 3600_000
				m = at(now+delay, body)
			}
			s.send(m)
			kept(func(p *promises) { p.sent[body] = now + delay })
			if j == 7 && delay > 1000 {
				kept(func(p *promises) { p.recalled[body] = false })
				h := message.RecallHandle{Topic: "t", Broker: "b", Time: outOf(now+delay, false) + 1, UniqueKey: "key-" + body}
				if o, err := s.Recall(context.Background(), h, time.Now(), host); err != nil || o != Recalled {
					t.Errorf("recall of %s: %v, %v", body, o, err)
				}
				kept(func(p *promises) { p.recalled[body] = true })
			}
		}
		c.ms.Add(int64(rng.IntN(4000)))
		time.Sleep(time.Duration(rng.IntN(2500)) * time.Millisecond)
	}
}

// TestPowerCut (fault F41): whenever the power goes, every message that was accepted comes,
// none early, none that was taken back, and none twice.
func TestPowerCut(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		dir, rng := t.TempDir(), rand.New(rand.NewPCG(7, 5))
		disk, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		c := newClock()
		small := func(_ *Options, so *spool.Options) { so.SegmentBytes = 64 << 10 }
		s := start(t, dir, c.wall, small, func(o *Options, so *spool.Options) { o.FS, so.FS = disk, disk })

		var mu sync.Mutex
		now := promises{map[string]int64{}, map[string]bool{}}
		type cut struct {
			dir string
			promises
			ms int64
			op string
		}
		var cuts []cut
		next := disk.Ops() + 200
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			mu.Lock()
			defer mu.Unlock()
			ours := strings.Contains(op.Name, "timer") || strings.Contains(op.Name, "delayOffset")
			if op.N < next || !ours && op.N%3 > 0 || op.Kind == faultfs.Read {
				return nil
			}
			next = op.N + 5 + rng.IntN(40)
			to := filepath.Join(t.TempDir(), "cut")
			if err := disk.Crash(rng, to); err != nil {
				t.Error(err)
			}
			cuts = append(cuts, cut{to, now.clone(), c.ms.Load(), string(op.Kind) + " " + filepath.Base(op.Name)})
			return nil
		})
		traffic(t, s, c, rand.New(rand.NewPCG(1, 5)), func(f func(*promises)) {
			mu.Lock()
			defer mu.Unlock()
			f(&now)
		})
		disk.SetHook(nil)
		c.add(4 * 24 * time.Hour)
		now.check(t, s)
		s.stop()
		if len(cuts) < 20 {
			t.Fatalf("%d cuts", len(cuts))
		}
		for i, cut := range cuts {
			c.ms.Store(cut.ms)
			s := start(t, cut.dir, c.wall, small)
			for range 5 {
				c.add(7 * time.Second)
			}
			c.add(4 * 24 * time.Hour)
			cut.check(t, s)
			s.send(in(time.Minute, "next"))
			c.add(time.Minute + 2*time.Millisecond)
			if got := s.came(); string(got[len(got)-1].Body) != "next" {
				t.Errorf("the next message does not come")
			}
			s.stop()
			if t.Failed() {
				t.Fatalf("cut %d of %d, before %s", i, len(cuts), cut.op)
			}
			_ = os.RemoveAll(cut.dir)
		}
	})
}

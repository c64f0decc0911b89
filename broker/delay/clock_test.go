package delay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/index"
)

// A clock is a wall clock that stands still until it is set.
type clock struct{ ms atomic.Int64 }

func newClock() *clock {
	c := &clock{}
	c.ms.Store(time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC).UnixMilli())
	return c
}

func (c *clock) now() time.Time { return time.UnixMilli(c.ms.Load()) }

func (c *clock) wall(o *Options, so *spool.Options) { o.Now, so.Now = c.now, c.now }

// set moves the clock, and lets everything come that does by itself. It is for a bubble of
// synctest, where that takes no time.
func (c *clock) set(ms int64) {
	c.ms.Store(ms)
	time.Sleep(3 * recheck)
	synctest.Wait()
}

func (c *clock) add(d time.Duration) { c.set(c.ms.Load() + d.Milliseconds()) }

func at(ms int64, body string) message.Message {
	return mail(body, message.PropertyTimerDeliverMillis, strconv.FormatInt(ms, 10))
}

// TestTimesFarOff (fault F41): a message comes when its time is there and not a millisecond
// earlier, however far off that was and whatever file of the timer log it was in, once.
func TestTimesFarOff(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := newClock()
		s := start(t, t.TempDir(), c.wall)
		began := c.ms.Load()
		var dues []int64
		for _, d := range []time.Duration{
			time.Second, 59 * time.Second, 10 * time.Minute, 10 * time.Hour, 3 * 24 * time.Hour, 7 * 24 * time.Hour,
			30 * 24 * time.Hour, 365 * 24 * time.Hour, 9 * 365 * 24 * time.Hour,
		} {
			for _, off := range []int64{-1, 0, 1, 500, 999} {
				dues = append(dues, began+d.Milliseconds()+off)
			}
		}
		for _, i := range []int{7, 3, 1, 5, 0, 2, 8, 4, 6} { // in no order
			for j := range 5 {
				s.send(at(dues[5*i+j], fmt.Sprint(dues[5*i+j])))
			}
		}
		var want []string
		for _, due := range dues {
			c.set(due - 1)
			if got := s.came(); len(got) != len(want) {
				t.Fatalf("a millisecond before %d: %q", due, bodies(got[len(want):]))
			}
			want = append(want, fmt.Sprint(due))
			early := due%1000 == 1 // such a time counts as the next millisecond
			c.set(due + map[bool]int64{true: 1}[early])
			wantBodies(t, s.came(), want...)
		}
		if f := s.Figures(); f.Waiting != 0 || f.Delivered != int64(len(want)) {
			t.Errorf("figures are %+v", f)
		}
	})
}

// TestClockIsSet (fault F44): messages that came while the clock was wrong, or wait while it
// is set, come when it says so, and not before.
func TestClockIsSet(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := newClock()
		s := start(t, t.TempDir(), c.wall)
		noon := c.ms.Load()
		const hour = int64(3600_000)
		s.send(at(noon+2*hour, "2h"), at(noon+5*hour, "5h"), mail("level", message.PropertyDelay, "5"))

		c.set(noon + 25*365*24*hour) // all are due, by what the clock says
		got := bodies(s.came())
		slices.Sort(got) // levels and timer do not wait for each other
		if !slices.Equal(got, []string{"2h", "5h", "level"}) {
			t.Fatalf("came %q", got)
		}
		s.send(at(c.ms.Load()+hour, "in 25 years"), mail("level of 25 years", message.PropertyDelay, "5"))

		c.set(noon)
		s.send(at(noon+hour, "1h"), at(noon+3*hour, "3h"), at(noon+10, "soon"), mail("level again", message.PropertyDelay, "5"))
		c.set(noon + 9)
		if got := bodies(s.came()); len(got) != 3 {
			t.Fatalf("early: %q", got[3:])
		}
		c.set(noon + 10)
		wantBodies(t, s.came()[3:], "soon")
		c.add(59 * time.Second)
		wantBodies(t, s.came()[4:])
		c.add(time.Minute) // the clock was 25 years ahead when they were stored
		if got := bodies(s.came()[4:]); len(got) != 2 || !slices.Contains(got, "level of 25 years") || !slices.Contains(got, "level again") {
			t.Fatalf("came %q", got)
		}
		c.set(noon + hour - 1)
		wantBodies(t, s.came()[6:])
		c.set(noon + hour)
		wantBodies(t, s.came()[6:], "1h")
		c.set(noon + 2*hour) // what was delivered too early by the wrong clock does not come again
		wantBodies(t, s.came()[7:])
		c.set(noon - 5*hour)
		s.send(at(noon-4*hour, "before noon"))
		c.set(noon - 4*hour)
		wantBodies(t, s.came()[7:], "before noon")
		c.set(noon + 3*hour)
		wantBodies(t, s.came()[8:], "3h")
		c.set(noon + 26*365*24*hour)
		wantBodies(t, s.came()[9:], "in 25 years")
	})
}

// TestMoreThanMemoryHas: messages of which few are in memory at a time come in the order of
// their times, each once, while others keep coming.
func TestMoreThanMemoryHas(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := newClock()
		s := start(t, t.TempDir(), c.wall, func(_ *Options, so *spool.Options) {
			so.SegmentBytes, so.Flush, so.Index = 16<<20, spool.FlushAsync, index.Geometry{}
		})
		const few = 300
		s.timer.mu.Lock()
		s.timer.soon.max = few
		s.timer.mu.Unlock()
		rng, began := rand.New(rand.NewPCG(5, 6)), c.ms.Load()
		sent := 0
		for range 10 {
			batch := make([]message.Message, 500)
			for range 2 {
				for i := range batch {
					batch[i] = at(c.ms.Load()+1+rng.Int64N(3600_000), fmt.Sprint(sent))
					sent++
				}
				s.send(batch...)
			}
			c.add(0) // all are taken in
			c.add(2 * time.Minute)
		}
		if now := s.Figures(); now.Waiting+now.Delivered != int64(sent) || now.Waiting < 10*few {
			t.Errorf("figures are %+v", now)
		}
		c.set(began + 2*3600_000)
		seen, last := make(map[string]bool, sent), int64(0)
		for _, m := range s.came() {
			due, _ := m.Property(message.PropertyTimerDeliverMillis)
			ms, _ := strconv.ParseInt(due, 10, 64)
			if ms < last-1 { // of two times a millisecond apart either may be first
				t.Fatalf("%s is due at %d and comes after %d", m.Body, ms, last)
			}
			last = max(last, ms)
			seen[string(m.Body)] = true
		}
		if n := int(s.spool.Queue("t", 0).Max()); len(seen) != sent || n != sent {
			t.Errorf("%d of %d came, %d times", len(seen), sent, n)
		}
	})
}

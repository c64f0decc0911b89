package transaction

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// TestClockThatWasWrong (fault F44): a transaction that began while the clock was far ahead is
// asked about as soon as any other, once a broker has started with the right time.
func TestClockThatWasWrong(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testClockThatWasWrong)
}

func testClockThatWasWrong(t *testing.T) {
	const ahead = 25 * 365 * 24 * time.Hour
	for _, rounds := range []int{0, 3, 10} { // not in the table, in it, and asked about already
		b := start(t, t.TempDir(), func(so *spool.Options, o *Options) {
			now := func() time.Time { return time.Now().Add(ahead) }
			so.Now, o.Now = now, now
		})
		b.join(1)
		h := b.begin("h")
		b.rounds(rounds)
		if rounds == 10 {
			u := b.table.open[h.PhysicalOffset]
			b.checkOne(u)
		}
		b = b.crash(nil)
		p := b.join(1)
		b.rounds(40)
		if got, _ := p.questions(t); len(got) == 0 {
			t.Errorf("after %d rounds with the wrong time nobody was asked in 40 s", rounds)
		}
		b.end(h, committed, protocol.Success)
	}
}

func onClock(c *clock.Clock) func(*spool.Options, *Options) {
	return func(so *spool.Options, o *Options) { so.Clock, so.Now, o.Now = c, nil, nil }
}

// wantChecks runs rounds for some seconds of the monotonic clock, and compares the checks since Open.
func (b *bench) wantChecks(seconds int, want int64) {
	b.t.Helper()
	for range seconds {
		time.Sleep(time.Second)
		b.rounds(1)
	}
	if b.Stats().Asked != want {
		b.t.Fatalf("%d checks, want %d", b.Stats().Asked, want)
	}
}

func TestStepChangesNoWait(t *testing.T) {
	fixture.Slow(t)
	for _, step := range []time.Duration{20 * time.Second, -20 * time.Second, 8 * time.Hour, -8 * time.Hour} {
		for _, when := range []string{"before", "during", "crash", "reboot"} {
			t.Run(fmt.Sprint(step, when), func(t *testing.T) {
				fixture.Bubble(t, func(t *testing.T) { testStepChangesNoWait(t, step, when) })
			})
		}
	}
}

func testStepChangesNoWait(t *testing.T, step time.Duration, when string) {
	var host hostclock.Host
	b := start(t, t.TempDir(), onClock(host.Boot()))
	b.join(1)
	if when == "before" {
		host.Set(step)
	}
	b.begin("h", message.PropertyCheckImmunityTime, "60")
	b.wantChecks(20, 0)
	host.Set(step)
	switch when {
	case "crash":
		b = b.crash(onClock(host.Restart()))
	case "reboot":
		b.stop()
		b = start(t, b.dir, onClock(host.Boot()))
	}
	b.join(2)
	b.wantChecks(39, 0)
	b.wantChecks(2, 1)
	host.Set(0)
	b.wantChecks(28, 1)
	b.wantChecks(2, 2)
}

func TestTimeOffCountsBetweenConfirmedClocks(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var host hostclock.Host
		host.Synchronize()
		b := start(t, t.TempDir(), onClock(host.Boot()))
		b.begin("h", message.PropertyCheckImmunityTime, "600")
		b.stop()
		time.Sleep(590 * time.Second)
		b = start(t, b.dir, onClock(host.Boot()))
		b.join(1)
		b.wantChecks(8, 0)
		b.wantChecks(2, 1)
	})
}

func TestLongestOpenTimeIgnoresTheProducersClock(t *testing.T) {
	fixture.Slow(t)
	for _, ahead := range []time.Duration{-1000 * time.Hour, 1000 * time.Hour} {
		fixture.Bubble(t, func(t *testing.T) {
			var host hostclock.Host
			b := start(t, t.TempDir(), onClock(host.Boot()))
			b.pass(ahead) // moves only the time of birth
			b.begin("h")
			for givenUp, pause := range []time.Duration{69*time.Hour + time.Minute, 0} {
				b.stop()
				time.Sleep(pause)
				b = start(t, b.dir, onClock(host.Restart()))
				for range 2 {
					b.rounds(1)
					time.Sleep(time.Hour)
				}
				b.rounds(1)
				if b.Stats().GivenUp != int64(givenUp) {
					t.Fatalf("%v ahead: %+v, want %d given up", ahead, b.Stats(), givenUp)
				}
			}
		})
	}
}

package transaction

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// TestClockThatWasWrong (fault F44): a transaction that began while the clock was far ahead is
// asked about as soon as any other, once a broker has started with the right time.
func TestClockThatWasWrong(t *testing.T) { synctest.Test(t, testClockThatWasWrong) }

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

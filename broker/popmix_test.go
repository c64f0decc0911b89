package broker

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// TestPopsAndPullsOfOneGroup: no message is lost where members of a group pop and others
// pull, commit and leave at any time, operators set it back, and some messages are not
// acknowledged at first.
func TestPopsAndPullsOfOneGroup(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testPopsAndPullsOfOneGroup)
}

func testPopsAndPullsOfOneGroup(t *testing.T) {
	const queues, count = 3, 1000
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", queues)
	var mu sync.Mutex
	missing := map[string]bool{}
	for i := range count {
		missing[fmt.Sprint(i)] = true
	}
	done := func(messages ...message.Message) (left int) {
		mu.Lock()
		defer mu.Unlock()
		for i := range messages {
			delete(missing, string(messages[i].Body))
		}
		return len(missing)
	}
	var all sync.WaitGroup
	deadline := time.Now().Add(patience)
	seeds := rand.New(rand.NewPCG(1, 2))
	member := func(work func(p *peer, rng *rand.Rand)) {
		rng := rand.New(rand.NewPCG(seeds.Uint64(), 1))
		all.Go(func() {
			for done() > 0 && time.Now().Before(deadline) {
				p := e.join(t)
				for range rng.IntN(50) {
					work(p, rng)
					time.Sleep(time.Millisecond)
				}
				if rng.IntN(2) == 0 { // it leaves with a pop under way
					p.later(protocol.PopMessage, popHeader("T", 8, 100*time.Millisecond, time.Second), nil)
				}
				p.leave()
			}
		})
	}
	for range 4 {
		member(func(p *peer, rng *rand.Rand) {
			got := p.pop(popHeader("T", 1+rng.Int32N(32), 100*time.Millisecond, 200*time.Millisecond))
			for i, m := range got.messages {
				if rng.IntN(5) > 0 {
					p.ack("T", got.handles[i])
					done(m)
				}
			}
		})
	}
	member(func(p *peer, rng *rand.Rand) {
		queue := rng.Int32N(queues)
		from, _ := p.committed("T", "g", queue, protocol.Some(true))
		got := p.pull(pullHeader("T", queue, from, "*", 10*time.Millisecond))
		done(got.messages...)
		p.want(p.commit("T", "g", queue, got.header.NextBeginOffset), protocol.Success)
	})
	member(func(p *peer, rng *rand.Rand) {
		if queue := rng.Int32N(queues); rng.IntN(500) == 0 {
			p.call(protocol.InvokeBrokerToResetOffset, toOffset("g", "T", queue, 0), nil)
		}
	})
	for i := range count {
		e.mustSend("T", int32(i%queues), "", fmt.Sprint(i))
		time.Sleep(time.Millisecond) // the members work meanwhile
	}
	all.Wait()
	if left := done(); left > 0 {
		t.Errorf("%d of %d messages are lost, as %v", left, count, missing)
	}
}

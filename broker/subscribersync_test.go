package broker

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// wantStart checks the response to request 14 about topic t; -1 stands for none.
func (e *engine) wantStart(group string, queue int32, want int64) {
	e.t.Helper()
	got, ok := e.committed("t", group, queue, protocol.Some(false))
	if ok != (want >= 0) || ok && got != want {
		e.t.Errorf("%s starts queue %d at %d (%v), want %d", group, queue, got, ok, want)
	}
}

func TestOnlyOlderGroupsStartAnAddedQueueAtItsOldestMessage(t *testing.T) {
	fixture.Slow(t)
	restartAndCrash(t, func(t *testing.T, crash bool) {
		e := startWithTopic(t, keepAMinute)
		e.subscribeAs("g", "*", 0)
		e.createTopic("t", 3)
		e.sendTags(2, "deleted")
		e.sendTags(0, "deleted")
		e.deleteAll()
		e.sendTags(2, "a", "b")
		e.pull(pullHeader("t", 2, 1, "*", 0)) // without a commit
		e.subscribeAs("new", "*", 1)
		time.Sleep(time.Second)
		e = e.reopen(t, crash, keepAMinute)
		e.wantStart("g", 2, 1)
		e.wantStart("new", 2, -1)
	})
}

func TestAddedBrokerAdoptsTheGroupsThatAreOlderThanItsMessages(t *testing.T) {
	fixture.Slow(t)
	restartAndCrash(t, func(t *testing.T, crash bool) {
		c := &staticCluster{names: startNameServer(t)}
		added := func(o *Options, so *spool.Options) { c.member("b")(o, so); keepAMinute(o, so) }
		a := startWithTopic(t, c.member("a"))
		a.subscribeAs("g", "mine", 0)
		b := startWithTopic(t, added)
		b.sendTags(0, "mine", "other")
		b.deleteAll()
		b.wantMissed("g has missed 1")
		b.sendTags(1, "mine")
		time.Sleep(time.Second)
		a.subscribeAs("new", "*", 0)
		b = b.reopen(t, crash, added)
		time.Sleep(time.Second)
		b.wantStart("g", 1, 0)
		b.wantStart("new", 0, -1)
	})
}

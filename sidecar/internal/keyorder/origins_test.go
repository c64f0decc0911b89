package keyorder

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/spool"
)

const shared = -1

func named(series string) func() string { return func() string { return series } }

// queueOf takes an edge, which a space and a series may follow.
func (f *fixture) queueOf(edge string) int32 {
	origin, series, _ := strings.Cut(edge, " ")
	id, ok, err := f.OriginQueue(topic, []byte(origin), named(series))
	if err != nil {
		f.t.Error(err)
	}
	if !ok {
		return shared
	}
	config, _ := f.o.Topics.Get(topic)
	if id >= config.ReadQueueNums {
		f.t.Errorf("queue %d of %q is not among the %d read queues", id, edge, config.ReadQueueNums)
	}
	return id
}

func (f *fixture) wantQueue(edge string, want int32) {
	f.t.Helper()
	got := f.queueOf(edge)
	if got != want {
		f.t.Errorf("%q has queue %d, want %d", edge, got, want)
	}
}

func TestEdgesKeepTheirOwnQueuesAndMoveNoKey(t *testing.T) {
	f := newFixture(t)
	keys, ids := f.assign("key", 20), make([]int32, 12)
	var edges sync.WaitGroup
	for i := range ids {
		edges.Go(func() { ids[i] = f.queueOf(fmt.Sprint("\xff", i/2)) })
	}
	edges.Wait()
	if distinct(ids) != 6 || slices.Min(ids) != 4 || slices.Max(ids) != 9 {
		t.Errorf("six edges have the queues %v", ids)
	}
	f.reopen()
	for i, id := range ids {
		f.wantQueue(fmt.Sprint("\xff", i/2), id)
	}
	if !slices.Equal(f.assign("key", 20), keys) || slices.Max(f.assign("new", 50)) > 3 {
		t.Error("ordering keys have left the write queues")
	}
}

func TestEdgesWaitOnlyForTheBacklogFromBeforeTheirSeparation(t *testing.T) {
	f := newFixture(t)
	f.store(1, 1)
	f.store(f.queueOf("a"))
	f.reopen()
	f.wantBarriers("core", 0, 2, 0, 0, 0)
	f.cursor("core", 1).Advance(2)
	f.store(1, f.queueOf("b"))
	f.wantBarriers("core", open, open, open, open, open, open)
}

func TestEdgesThatLoseTheirQueuesStayInOrder(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"an operator's count": func(f *fixture) { f.setQueues(4) },
		"an ordering key":     func(f *fixture) { f.o.ByOrigin = func(string) bool { return false } },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.store(f.queueOf("a"))
			change(f)
			f.wantQueue("a", shared)
			f.wantBarriers("core", 0, 0, 0, 0, 1)
		})
	}
}

func TestEdgesStayInOrderWithoutTheFile(t *testing.T) {
	f := newFixture(t)
	f.store(f.queueOf("a"), f.queueOf("b"))
	f.o.Path = filepath.Join(t.TempDir(), "keys.json")
	f.reopen()
	f.wantQueue("b", 4)
	f.wantBarriers("core", 0, 0, 0, 0, 1, 1)
}

func TestPowerCutBeforeTheReadCountIsSaved(t *testing.T) {
	f := newFixture(t)
	f.wantQueue("a", 4)
	must(t, f.o.Topics.Update(topics.ReadWrite(topic, 4)))
	f.reopen()
	f.wantQueue("a", 4)
}

func TestEdgesShareASingleQueue(t *testing.T) {
	f := newFixture(t)
	must(t, f.o.Topics.Update(topics.ReadWrite(topic, 1)))
	f.wantQueue("a", shared)
}

func TestEdgesBeyondTheLimitShareQueues(t *testing.T) {
	f := newFixture(t)
	must(t, f.o.Topics.Update(topics.ReadWrite(topic, maxQueues-2)))
	var ids []int32
	for i := range 20 {
		ids = append(ids, f.queueOf(fmt.Sprint(i)))
	}
	if distinct(ids[2:]) != 2 || slices.Min(ids) != maxQueues-2 {
		t.Errorf("the queues are %v", ids)
	}
	f.reopen()
	for i, id := range ids {
		f.wantQueue(fmt.Sprint(i), id)
	}
}

func TestEdgeGetsNoQueueThatCannotBeSaved(t *testing.T) {
	f := newFixture(t)
	f.wantQueue("a", 4)
	f.o.Suspended = func() error { return spool.ErrSuspended }
	f.reopen()
	f.wantQueue("a", 4)
	_, _, err := f.OriginQueue(topic, []byte("b"), named(""))
	if !errors.Is(err, spool.ErrSuspended) {
		t.Errorf("the error is %v", err)
	}
}

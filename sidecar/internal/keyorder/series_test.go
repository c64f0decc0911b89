package keyorder

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/broker/topics"
)

func TestNewSeriesWaitsForNoOther(t *testing.T) {
	f := newFixture(t)
	f.wantQueue("", shared)
	f.store(1) // that request, which is never delivered
	for range 2 {
		for i, series := range []string{" logs", " traces", "a logs", "a", "a traces"} {
			f.wantQueue(series, int32(4+i))
			f.store(int32(4 + i))
			if !f.IsOriginQueue(f.o.Spool.Queue(topic, int32(4+i))) {
				t.Errorf("the queue of %q is not independent", series)
			}
		}
		f.wantQueue("", shared)
		f.wantBarriers("core", slices.Repeat([]int64{open}, 9)...)
		f.reopen()
	}
}

func TestRequestsWithoutASeriesAddNoReadQueue(t *testing.T) {
	f := newFixture(t)
	f.wantQueue("", shared)
	if config, _ := f.o.Topics.Get(topic); config.ReadQueueNums != 4 {
		t.Errorf("the topic has %d read queues", config.ReadQueueNums)
	}
}

func TestTopicDoesNotGrowIntoTheQueuesOfSeries(t *testing.T) {
	f := newFixture(t)
	f.wantQueue(" logs", 4)
	if grown, err := f.Grow(topic, 8); grown || err != nil {
		t.Errorf("grown: %t, %v", grown, err)
	}
}

func TestSeriesBeyondTheLimitsShareQueuesOfTheirEdge(t *testing.T) {
	for writeQueues, want := range map[int]int{4: maxSeries, seriesQueues - 3: 3} {
		f := newFixture(t)
		must(t, f.o.Topics.Update(topics.ReadWrite(topic, writeQueues)))
		var ids []int32
		for i := range 60 {
			ids = append(ids, f.queueOf(fmt.Sprint("a ", i)))
		}
		if distinct(ids[:want]) != want || distinct(ids) != want || distinct(ids[want:]) < 2 {
			t.Errorf("the queues are %v, want %d", ids, want)
		}
		f.wantQueue("b logs", int32(writeQueues+want))
		f.reopen()
		for i, id := range ids {
			f.wantQueue(fmt.Sprint("a ", i), id)
		}
	}
}

// stepBack saves the row as a release without series does.
func (f *fixture) stepBack() {
	must(f.t, f.change(func(_ string, r *row) bool {
		r.Origins = &originQueues{First: r.Origins.First, Edges: r.Origins.Edges}
		return true
	}, topic))
	f.reopen()
}

func TestSeriesWaitOnceForTheMixedBacklogOfTheirEdge(t *testing.T) {
	f := newFixture(t)
	f.store(f.queueOf("a"), f.queueOf("b"))
	f.stepBack()
	f.wantQueue("a logs", 4)
	f.store(4)
	f.wantQueue("a traces", 6)
	f.reopen()
	f.wantQueue("b logs", 5)
	f.wantBarriers("core", 0, 0, 0, 0, 1, 1, 0)
	f.cursor("core", 4).Advance(1)
	f.cursor("core", 5).Advance(1)
	f.wantBarriers("core", slices.Repeat([]int64{open}, 7)...)
}

func TestQueuesOfSeriesSurviveAStepBack(t *testing.T) {
	f := newFixture(t)
	for _, series := range []string{"a logs", "b logs", "a traces"} {
		f.queueOf(series)
	}
	if i := slices.Index(f.origins(topic).Edges, keyOf([]byte("b"), "").edge); i != 1 {
		t.Errorf("a release without series finds the edge at %d", i)
	}
	f.stepBack()
	f.wantQueue("a traces", 4)
	f.wantQueue("a logs", 6)
	f.wantQueue("a metrics", 7)
}

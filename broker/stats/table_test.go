package stats

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// running is a table whose past is kept, in a bubble where time is at hand.
func running(t *testing.T, o Options, f func(table *Table)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		table := New(o)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			if err := table.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		f(table)
		stop()
		running.Wait()
	})
}

func sums(s Summary) string { return fmt.Sprintln(s.Minute.Sum, s.Hour.Sum, s.Day.Sum) }

// TestSpans: what was counted is in the last minute, hour and day as long as it was, give
// or take a step of each.
func TestSpans(t *testing.T) {
	running(t, Options{}, func(table *Table) {
		start := time.Now()
		until := func(since time.Duration) { time.Sleep(time.Until(start.Add(since))) }
		until(25 * time.Second)
		table.Topic("t").Stored.Add(7, 700, 2)
		for _, c := range []struct {
			at   time.Duration
			want string
		}{
			{25 * time.Second, "7 7 7\n"},
			{74 * time.Second, "7 7 7\n"},
			{86 * time.Second, "0 7 7\n"},
			{50 * time.Minute, "0 7 7\n"},
			{61 * time.Minute, "0 0 7\n"},
			{20 * time.Hour, "0 0 7\n"},
		} {
			until(c.at)
			if got, ok := table.Lookup("TOPIC_PUT_NUMS", "t"); !ok || sums(got) != c.want {
				t.Errorf("after %v: %v %v, want %s", c.at, got, ok, c.want)
			}
		}
		until(25 * time.Hour)
		if got, ok := table.Lookup("TOPIC_PUT_NUMS", "t"); ok {
			t.Errorf("after more than a day: %v", got)
		}
		if n := table.entries.Load(); n != 0 {
			t.Errorf("%d entries are kept that nobody counts for", n)
		}
	})
}

// TestRates: a steady flow shows its speed in all spans, from the first seconds on.
func TestRates(t *testing.T) {
	running(t, Options{}, func(table *Table) {
		topic := table.Topic("t")
		for second := range 26 * 3600 {
			topic.Stored.Add(10, 1000, 5)
			synctest.Sleep(time.Second) // a sample in the middle of Add would have only some of its counts
			if second != 30 && second != 3000 && second != 26*3600-1 {
				continue
			}
			numbers, _ := table.Lookup("TOPIC_PUT_NUMS", "t")
			sizes, _ := table.Lookup("TOPIC_PUT_SIZE", "t")
			for span, f := range map[string][2]Figure{
				"minute": {numbers.Minute, sizes.Minute}, "hour": {numbers.Hour, sizes.Hour}, "day": {numbers.Day, sizes.Day},
			} {
				if math.Abs(f[0].Rate-10) > 0.5 || math.Abs(f[1].Rate-1000) > 50 || f[0].PerCall != 2 || f[1].PerCall != 200 {
					t.Errorf("second %d, %s: %+v", second, span, f)
				}
			}
		}
		day, _ := table.Lookup("TOPIC_PUT_NUMS", "t")
		if hours := float64(day.Day.Sum) / 36000; hours < 21 || hours > 24 {
			t.Errorf("the last day has %.1f hours", hours)
		}
		if n := len(topic.Stored.past); n > 22 {
			t.Errorf("the past of a busy topic has %d parts", n)
		}
	})
}

// TestForgotten: who holds counters of what was deleted is told, and finds new ones.
func TestForgotten(t *testing.T) {
	table := New(Options{})
	topic, g, h := table.Topic("t"), table.Group("t", "g"), table.Group("t", "h")
	other := table.Group("u", "g")
	for _, c := range []*Counter{&topic.Stored, &g.Pulled, &h.Pulled, &other.Pulled} {
		c.Add(1, 1, 1)
	}
	table.ForgetGroup("g")
	if !g.Gone() || !other.Gone() || h.Gone() || topic.Gone() {
		t.Error("the group g alone is to be forgotten")
	}
	table.ForgetTopic("t")
	if !topic.Gone() || !h.Gone() {
		t.Error("the topic is to be forgotten with its groups")
	}
	for name, key := range map[string]string{"TOPIC_PUT_NUMS": "t", "GROUP_GET_NUMS": "t@h"} {
		if _, ok := table.Lookup(name, key); ok {
			t.Errorf("%s %s is there", name, key)
		}
	}
	if table.Topic("t") == topic || table.Topic("t").Gone() {
		t.Error("no new counters for a new topic")
	}
	if n := table.entries.Load(); n != 2 { // both topics
		t.Errorf("%d entries, want 2", n)
	}
}

// TestEntriesAreBounded: a client that invents groups cannot fill the memory, and who counts
// for what has no place need not know.
func TestEntriesAreBounded(t *testing.T) {
	table := New(Options{MaxEntries: 10})
	for i := range 100 {
		g := table.Group("t", fmt.Sprint(i))
		g.Pulled.Add(1, 1, 1)
		g.SetPlace(3, 5)
	}
	if n := table.entries.Load(); n != 10 {
		t.Errorf("%d entries, want 10", n)
	}
	if _, ok := table.Lookup("GROUP_GET_NUMS", "t@0"); !ok {
		t.Error("the first one is not counted")
	}
	table.ForgetTopic("t")
	if n := table.entries.Load(); n != 0 {
		t.Errorf("%d entries after all were forgotten", n)
	}
}

// TestBrokerTotals are counted elsewhere, and told under the cluster's name.
func TestBrokerTotals(t *testing.T) {
	var stored atomic.Int64
	o := Options{Cluster: "c", Stored: func() (int64, int64) { return stored.Load(), 10 * stored.Load() }}
	running(t, o, func(table *Table) {
		if _, ok := table.Lookup("BROKER_PUT_NUMS", "c"); ok {
			t.Error("something was stored")
		}
		stored.Store(30)
		time.Sleep(2 * time.Minute)
		stored.Store(40)
		for key, want := range map[string]string{"c": "10 40 40\n", "other": "0 0 0\n"} {
			if got, _ := table.Lookup("BROKER_PUT_NUMS", key); sums(got) != want {
				t.Errorf("%s: %v, want %s", key, got, want)
			}
		}
	})
}

// TestPlaces: the offsets that a group pulls from, by queue, while more queues come.
func TestPlaces(t *testing.T) {
	table := New(Options{})
	g := table.Group("t", "g")
	var setting sync.WaitGroup
	for queue := range int32(200) {
		setting.Go(func() { g.SetPlace(queue, int64(queue)) })
	}
	setting.Wait()
	for queue := range int32(200) {
		if got, ok := table.Place("t", "g", queue); !ok || got != int64(queue) {
			t.Errorf("queue %d: %d %v", queue, got, ok)
		}
	}
	g.SetPlace(-1, 5)
	g.SetPlace(math.MaxInt32, 5)
	for _, queue := range []int32{-1, 200, math.MaxInt32} {
		if got, ok := table.Place("t", "g", queue); ok {
			t.Errorf("queue %d: %d", queue, got)
		}
	}
	if _, ok := table.Place("t", "other", 0); ok {
		t.Error("a group that never pulled has a place")
	}
}

// TestCountingAllocatesNothing: also for who goes from topic to topic.
func TestCountingAllocatesNothing(t *testing.T) {
	table := New(Options{})
	if n := testing.AllocsPerRun(100, func() {
		for _, topic := range []string{"t", "u"} {
			table.Topic(topic).Stored.Add(1, 100, 1)
			g := table.Group(topic, "g")
			g.Pulled.Add(1, 100, 1)
			g.SetPlace(3, 7)
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkCount is what a burst of sends pays.
func BenchmarkCount(b *testing.B) {
	topic := New(Options{}).Topic("t")
	for b.Loop() {
		topic.Stored.Add(32, 32<<10, 32)
	}
}

// BenchmarkSample is what all the topics of a large broker cost every ten seconds.
func BenchmarkSample(b *testing.B) {
	table := New(Options{})
	for i := range 100_000 {
		table.Topic(fmt.Sprint("topic-", i)).Stored.Add(1, 1, 1)
	}
	step := int64(1)
	for b.Loop() {
		table.sample(step)
		step++
	}
}

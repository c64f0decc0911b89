package filter

import (
	"context"
	"encoding/json"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// TestBloomPlaces holds the places against those that Apache's broker computes.
func TestBloomPlaces(t *testing.T) {
	for _, c := range []struct {
		group, topic string
		want         []int32
	}{
		{"group_a", "TopicTest", []int32{85, 53, 80}},
		{"g", "t", []int32{22, 87, 58}},
		{"a group with a longer name", "and a topic of some length", []int32{86, 48, 71}},
	} {
		if got := bloomOf(c.group, c.topic); !slices.Equal(got.BitPos, c.want) || got.BitNum != 112 {
			t.Errorf("%s of %s: %v, want %v", c.group, c.topic, got, c.want)
		}
	}
}

// consumers are the subscriptions that a test changes.
type consumers struct {
	mu   sync.Mutex
	subs map[string][]protocol.SubscriptionData // by group
}

func (c *consumers) set(group string, subs ...protocol.SubscriptionData) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subs[group] = subs
}

func (c *consumers) all() iter.Seq2[string, *protocol.SubscriptionData] {
	return func(yield func(string, *protocol.SubscriptionData) bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		for group, subs := range c.subs {
			for i := range subs {
				if !yield(group, &subs[i]) {
					return
				}
			}
		}
	}
}

func sql(topic, expression string, version int64) protocol.SubscriptionData {
	return protocol.SubscriptionData{Topic: topic, SubString: expression, SubVersion: version, ExpressionType: protocol.ExpressionSQL92}
}

// TestFilterFileFollowsTheConsumers: the file has what groups filter by, marks those
// that have left, forgets them after a day, and survives a restart.
func TestFilterFileFollowsTheConsumers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "consumerFilter.json")
	fixture.Bubble(t, func(t *testing.T) {
		c := &consumers{subs: map[string][]protocol.SubscriptionData{}}
		run := func() (stop func()) {
			table, err := OpenTable(segment.OS(), path, TableOptions{
				SQL: true, Subscriptions: c.all, Logger: slog.New(slog.DiscardHandler), Now: time.Now,
			})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() {
				if err := table.Run(ctx); err != nil {
					t.Error(err)
				}
			})
			return func() { cancel(); running.Wait() }
		}
		stop := run()
		pass := func(d time.Duration) { time.Sleep(d); synctest.Wait() }
		pass(2 * refreshInterval)
		if _, err := os.Stat(path); err == nil {
			t.Error("a file without any filter")
		}
		c.set("g", sql("t", "a > 1", 5), sql("broken", "a >", 5), protocol.SubscriptionData{Topic: "tags", SubString: "x || y", ExpressionType: "TAG"})
		c.set("h", sql("t", "b = 'x'", 6))
		born := time.Now()
		pass(2 * refreshInterval)
		file := readFile(t, path)
		if g := file["t"]["g"]; len(file) != 1 || len(file["t"]) != 2 || g.Expression != "a > 1" || g.ClientVersion != 5 || g.DeadTime != 0 ||
			g.BornTime <= born.UnixMilli() || g.ConsumerGroup != "g" || g.Topic != "t" || g.ExpressionType != "SQL92" || len(g.BloomFilterData.BitPos) != 3 {
			t.Errorf("%+v", file)
		}
		c.set("g", sql("t", "a > 2", 7))
		c.set("h")
		pass(2 * refreshInterval)
		stop()
		stop = run()
		file = readFile(t, path)
		if g, h := file["t"]["g"], file["t"]["h"]; g.Expression != "a > 2" || g.DeadTime != 0 || h.DeadTime == 0 {
			t.Errorf("after a change: %+v", file)
		}
		c.set("h", sql("t", "b = 'x'", 6))
		pass(2 * refreshInterval)
		if h := readFile(t, path)["t"]["h"]; h.DeadTime != 0 {
			t.Errorf("back again: %+v", h)
		}
		c.set("g")
		c.set("h")
		pass(keepDead + 2*refreshInterval)
		if file := readFile(t, path); len(file) != 0 {
			t.Errorf("a day later: %+v", file)
		}
		stop()
	})
}

// readFile reads the groups by topic, as strict JSON.
func readFile(t *testing.T, path string) map[string]map[string]groupFilter {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var file filterFile
	if err := json.Unmarshal(text, &file); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	groups := map[string]map[string]groupFilter{}
	for topic, f := range file.FilterDataByTopic {
		groups[topic] = f.GroupFilterData
	}
	return groups
}

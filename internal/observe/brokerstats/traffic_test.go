package brokerstats

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func update(table *TrafficTable, stored map[string]int64) Ranking {
	var r Reading
	table.Update(func(topic func(string, int64, int64), _ func(string, string, int64)) {
		for name, n := range stored {
			topic(name, n, 10*n)
		}
	}, &r)
	return r.TopicMessagesIn
}

func TestCountersNeverDecreaseWhileTheBusiestTopicsChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table TrafficTable
		random := rand.New(rand.NewPCG(1, 2))
		stored, last, total := map[string]int64{}, map[string]int64{}, int64(0)
		for i := range 10_000 {
			stored[strconv.Itoa(i)], total = 1, total+1
		}
		for scrape := range 24 {
			busy := scrape / 8 % 2 * 5000 // these topics are the busiest, then the others, then these again
			for i := range Top {
				n := 1 + random.Int64N(1000)
				stored[strconv.Itoa(busy+i)] += n
				total += n
			}
			r := update(&table, stored)
			for _, n := range append(slices.Clone(r.Top), Named{Other, r.Other}) {
				if n.Value < last[n.Name] {
					t.Fatalf("scrape %d: %s fell from %d to %d", scrape, n.Name, last[n.Name], n.Value)
				}
				last[n.Name] = n.Value
			}
			if sum := Rank(last).Sum(); sum != total || len(r.Top) != Top {
				t.Fatalf("scrape %d: %d series; all series add up to %d, want %d", scrape, len(r.Top), sum, total)
			}
			if scrape%8 == 7 && !slices.ContainsFunc(r.Top, func(n Named) bool { return n.Name == strconv.Itoa(busy) }) {
				t.Fatalf("scrape %d: the busy topic %d is not listed", scrape, busy)
			}
			time.Sleep(rankInterval / 2)
		}
	})
}

func TestRecreatedAndDeletedTopics(t *testing.T) {
	var table TrafficTable
	update(&table, map[string]int64{"again": 5, "deleted": 7})
	if r := update(&table, map[string]int64{"again": 2}); !slices.Equal(r.Top, []Named{{"again", 7}}) || r.Other != 0 {
		t.Errorf("got %+v", r)
	}
}

package lanes

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

var orders = []streams.Order{streams.OrderQueue, streams.OrderKey, streams.OrderNone, streams.LatestWins}

// fragile prepares the site for power cuts.
func (s *site) fragile() *faultfs.FS {
	fs, err := faultfs.New(s.dir)
	s.must(err)
	s.fs = fs
	return fs
}

func (s *site) powerCut(seed uint64, lasting time.Duration) {
	synctest.Wait()
	s.dir = filepath.Join(s.t.TempDir(), "after")
	s.must(s.fs.(*faultfs.FS).Crash(rand.New(rand.NewPCG(seed, 0)), s.dir))
	s.stop()
	time.Sleep(lasting)
	s.fragile()
	s.start()
}

func TestWhatOvertakesABacklog(t *testing.T) {
	fixture.Slow(t)
	for order, c := range map[streams.Order]struct{ newKey, oldKey bool }{
		streams.OrderQueue: {}, streams.OrderKey: {true, false}, streams.OrderNone: {true, true}, streams.LatestWins: {true, true},
	} {
		t.Run(string(order), func(t *testing.T) {
			narrow(t, func(t *testing.T, s *site) {
				s.policies["t"] = streams.Policy{Order: order}
				s.start()
				s.offline(func() { s.put("t", "", 4000); s.put("t", "old", 100) })
				for range 20 { // requests, which do not supersede each other
					s.put("t", "new", 1, mqttprops.Response, "r")
					s.put("t", "old", 1, mqttprops.Response, "r")
					pass(100 * time.Millisecond)
				}
				pass(time.Second)
				for key, overtakes := range map[string]bool{"new": c.newKey, "old": c.oldKey} {
					want(t, key, len(s.core.of("t", key)), map[bool]int{true: 20}[overtakes])
					within(t, "age", oldest(s.core.of("t", key)), 0, time.Second)
				}
				want(t, "backlog and forwarded", s.lane("t").Backlog+s.lane("t").Forwarded, 4140)
				s.drained()
				want(t, "superseded", s.lost(streams.Superseded), map[streams.Order]int{streams.LatestWins: 100}[order])
				want(t, "messages", s.core.seen().stored+s.lost(streams.Superseded), 4140)
				pass(5 * time.Second)
				want(t, "cursors", len(s.spool.Cursors()), 1)
				want(t, "lanes with keys", s.keyed.Load(), 0)
			})
		})
	}
}

func TestLiveDataOvertakesAgainAfterASecondOutage(t *testing.T) {
	fixture.Slow(t)
	narrow(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Order: streams.OrderNone}
		s.start()
		for round := range 3 {
			s.offline(func() { s.put("t", "bulk", 3001) })
			s.put("t", "live", 1)
			pass(time.Second)
			want(t, "live messages", len(s.core.of("t", "live")), round+1)
		}
		s.drained()
		want(t, "messages", s.core.seen().stored, 3*3002)
	})
}

func TestLatestWinsWithMoreKeysThanItRemembers(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T, s *site) {
		const keys = mostKeys + 2*liveBatch
		s.policies["t"] = streams.Policy{Order: streams.LatestWins}
		s.limit(Profile{Rate: 50_000})
		s.tune(func(u *Upstream) { u.FreshShare = 0.9 })
		s.start()
		s.offline(func() { s.put("t", "", 9000); s.put("t", "0", 1); s.put("t", fmt.Sprint(keys-1), 1) })
		for i := range keys {
			if s.put("t", fmt.Sprint(i), 1); i%40 == 0 {
				pass(220 * time.Millisecond)
			}
		}
		s.stop()
		s.start()
		s.drained()
		wantKeysInOrder(t, s.core.of("t"))
		want(t, "superseded", s.lost(streams.Superseded), 2)
		want(t, "messages", s.core.seen().stored, 9000+keys)
	})
}

func TestFullDiskDrainsWithoutOvertaking(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Order: streams.OrderNone}
		s.limit(Profile{Rate: 10_000, DailyBudget: 1 << 20})
		s.fragile().SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write && strings.Contains(op.Name, "lanes/") {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		s.start()
		s.offline(func() { s.put("t", "", 1000) })
		s.put("t", "", 1)
		s.drained()
		wantKeysInOrder(t, s.core.of("t"))
		want(t, "messages", s.core.seen().stored, 1001)
	})
}

func TestDeletedTopicLeavesNoSplit(t *testing.T) {
	narrow(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Order: streams.OrderNone}
		s.start()
		s.offline(func() { s.put("t", "", 2000) })
		s.put("t", "", 5)
		pass(time.Second)
		s.must(s.spool.DeleteTopic("t"))
		pass(time.Second)
		s.core = s.add("core")
		s.reload()
		s.put("t", "", 2010)
		s.drained()
		wantKeysInOrder(t, s.core.of("t"))
		want(t, "messages", s.core.seen().stored, 2010)
	})
}

// The upstream itself watches that no message changes its track.
func TestRandomFaultsAndPowerCutsLoseAndReorderNothing(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				for _, order := range orders {
					s.policies[string(order)] = streams.Policy{Order: order}
				}
				s.limit(Profile{Rate: 20_000})
				s.tune(func(u *Upstream) { u.StallAfter, u.Backoff.Max = time.Second, time.Second })
				s.core.lockstep.Timeout = time.Second
				s.fragile()
				s.start()
				keys := s.torment(seed)
				s.core.behave(nil)
				s.drained()
				for _, order := range orders {
					s.wantComplete(order, keys)
				}
			})
		})
	}
}

// torment returns the keys of the messages that each topic got.
func (s *site) torment(seed uint64) (keys []string) {
	random, dice := rand.New(rand.NewPCG(seed, 0)), rand.New(rand.NewPCG(seed, 1))
	lossy := func(b forward.Batch) (int, int, error) {
		if stored := dice.IntN(3 * len(b.Messages)); stored <= len(b.Messages) {
			return stored, dice.IntN(max(stored, 1)), errRefused
		}
		return taking(b)
	}
	put := func(key string, n int) {
		for _, order := range orders {
			s.put(string(order), key, n)
		}
		keys = append(keys, slices.Repeat([]string{key}, n)...)
	}
	burst := func(key string, n int) { // with enough keys for a backlog under latest-wins
		put(key, n/2)
		for _, order := range orders {
			s.putKeys(string(order), "burst", n/2)
		}
		keys = append(keys, numberedKeys("burst", n/2)...)
	}
	s.offline(func() { burst("0", 800) })
	pass(time.Second)
	put("first to overtake", 1)
	pass(time.Second)
	for step := range 200 {
		switch key, what := fmt.Sprint(step/10+random.IntN(5)), random.IntN(100); {
		case what < 4:
			s.powerCut(random.Uint64(), 0)
		case what < 14:
			s.core.behave([]behaviour{nil, nil, lossy, lossy, refusing, silent}[random.IntN(6)])
		case what < 17:
			burst(key, 150)
		default:
			put(key, 1+random.IntN(3))
		}
		pass(time.Duration(random.IntN(40)*random.IntN(50)) * time.Millisecond)
	}
	return keys
}

func (s *site) wantComplete(order streams.Order, keys []string) {
	all := s.core.of(string(order))
	if order != streams.OrderNone {
		wantKeysInOrder(s.t, all)
	}
	want(s.t, string(order)+" overtook", slices.ContainsFunc(all, func(a arrival) bool { return a.track == liveTrack }), order != streams.OrderQueue)
	times, last := map[int64]int{}, map[string]int64{}
	for _, a := range all {
		times[a.offset]++
		last[a.key] = a.offset
	}
	for i, key := range keys {
		at := int64(i)
		accounted := slices.ContainsFunc(s.gaps, func(g streams.Gap) bool { return g.From <= at && at < g.To })
		if excused := order == streams.LatestWins && accounted && last[key] > at; times[at] > 1 || times[at] == 0 && !excused {
			s.t.Fatalf("%s: offset %d with key %s arrived %d times", order, at, key, times[at])
		}
	}
}

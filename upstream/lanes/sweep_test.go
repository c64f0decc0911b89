package lanes

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// latestWins is simulate with that order for the topic t.
func latestWins(t *testing.T, f func(t *testing.T, s *site)) {
	simulate(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Order: streams.LatestWins}
		f(t, s)
		want(t, "keys in memory at the end", s.sweptKeysWhenDrained(), 0)
	})
}

func (s *site) sweptKeysWhenDrained() int64 {
	s.drained()
	pass(5 * time.Second)
	return s.sweptKeys.Load()
}

// report has devices send one value a second each.
func (s *site) report(devices int, d time.Duration) {
	for range d / time.Second {
		s.putKeys("t", "device", devices)
		pass(time.Second)
	}
}

func offsetsOf(all []arrival) (offsets []int64) {
	for _, a := range all {
		offsets = append(offsets, a.offset)
	}
	return offsets
}

// staleness returns by how many reports the upstream is behind for the device with the oldest value.
func (s *site) staleness(devices int) (reports int64) {
	last := map[string]int64{}
	for _, a := range s.core.of("t") {
		last[a.key] = a.offset
	}
	for _, key := range numberedKeys("device", devices) {
		reports = max(reports, (s.spool.Queue("t", 0).Max()-1-last[key])/int64(devices))
	}
	return reports
}

func TestOutageLeavesTheNewestValueOfEachKey(t *testing.T) {
	latestWins(t, func(t *testing.T, s *site) {
		s.start()
		s.offline(func() {
			s.report(3, 10*time.Second)
			s.put("t", "slow", 1)
			s.put("t", "", 2)
			s.report(3, 100*time.Second)
		})
		s.drained()
		want(t, "offsets", fmt.Sprint(offsetsOf(s.core.of("t"))), "[30 31 32 330 331 332]")
		want(t, "in gaps", s.lost(streams.Superseded), 327)
		want(t, "in the status", s.lane("t").Superseded, 327)
		history := s.countSettled("core", forward.Source{Topic: "t"}, 0, openEnd, func(*message.Message) bool { return true })
		want(t, "acknowledged according to the history", history, 6)
	})
}

func TestNoKeyStarvesUnderARate(t *testing.T) {
	fixture.Slow(t)
	for _, c := range []struct{ devices, perSecond int }{{10, 1}, {60, 1}, {300, 30}} {
		latestWins(t, func(t *testing.T, s *site) {
			sweep := int64(c.devices / c.perSecond) // seconds
			s.limit(Profile{Rate: int64(c.perSecond * bodyBytes)})
			s.start()
			s.report(c.devices, time.Duration(3*sweep)*time.Second)
			for range 40 {
				s.report(c.devices, 7*time.Second)
				within(t, fmt.Sprint("staleness of ", c), s.staleness(c.devices), 0, 3*sweep)
				want(t, "problem", s.growingText(), "")
			}
			s.drained()
			want(t, "staleness at the end", s.staleness(c.devices), 0)
			wantKeysInOrder(t, s.core.of("t"))
		})
	}
}

func TestMessagesWithoutAKeyStillCannotCatchUp(t *testing.T) {
	latestWins(t, func(t *testing.T, s *site) {
		s.limit(Profile{Rate: 10 * bodyBytes})
		s.start()
		for range 150 {
			s.put("t", "", 20)
			s.report(1, time.Second)
		}
		want(t, "problem", strings.Contains(s.growingText(), "cannot catch up"), true)
	})
}

func TestNoKeyStarvesOnALinkThatKeepsFailing(t *testing.T) {
	latestWins(t, func(t *testing.T, s *site) {
		s.tune(func(u *Upstream) { u.Backoff.Max = time.Second })
		s.core.behave(func(b forward.Batch) (int, int, error) {
			if len(b.Messages) <= 2 {
				return taking(b)
			}
			return 2, 2, errRefused
		})
		s.start()
		s.report(10, time.Minute)
		within(t, "staleness", s.staleness(10), 0, 15)
	})
}

func TestLingerSamples(t *testing.T) {
	for _, devices := range []int{10, 100} { // the values of the latter would fill a batch
		latestWins(t, func(t *testing.T, s *site) {
			s.limit(Profile{Linger: time.Minute})
			s.start()
			s.put("t", "slow", 1)
			pass(time.Second / 2)
			s.report(devices, 3*time.Minute+10*time.Second)
			want(t, "values", s.core.seen().stored, 1+3*devices)
			within(t, "age", oldest(s.core.of("t")[1:]), 0, 2*time.Second)
			within(t, "requests", s.core.seen().attempts, 3, 3+devices/10)
		})
	}
}

func TestValuesDoNotEndTheLingerOfAnotherStream(t *testing.T) {
	latestWins(t, func(t *testing.T, s *site) {
		s.limit(Profile{Linger: time.Minute})
		s.start()
		s.beginLinger()
		for range 5 {
			s.report(100, 10*time.Second)
			s.put("other", "", 1)
		}
		want(t, "messages before the linger's end", s.core.seen().stored, 0)
		pass(11 * time.Second)
		want(t, "messages after it", s.core.seen().stored, 105)
	})
}

func TestValuesAreLiveDataForTheBudget(t *testing.T) {
	latestWins(t, func(t *testing.T, s *site) {
		s.limit(Profile{DailyBudget: 1000 * bodyBytes})
		s.start()
		s.offline(func() { s.put("bulk", "", 2000) })
		pass(time.Minute)
		s.offline(func() { s.report(10, time.Minute) })
		pass(time.Second)
		want(t, "values", len(s.core.of("t")), 10)
		want(t, "staleness", s.staleness(10), 0)
		s.limit(Profile{})
		s.reload()
	})
}

func TestLiveTrackSendsNewestValuesPastABacklog(t *testing.T) {
	latestWins(t, func(t *testing.T, s *site) {
		s.limit(Profile{Rate: 10 * bodyBytes})
		s.start()
		s.offline(func() { s.put("t", "", 1500) })
		s.report(10, 2*time.Minute)
		within(t, "staleness", s.staleness(10), 0, 10)
		within(t, "backlog that was sent", len(s.core.of("t", "")), 600, 1200)
	})
}

func TestWhatALaterMessageSupersedes(t *testing.T) {
	for name, c := range map[string]struct {
		first, second []string // properties
		arrive        string
	}{
		"same terms":      {[]string{mqttprops.Retain, "1", mqttprops.Expiry, "9"}, []string{mqttprops.Expiry, "9", mqttprops.Retain, "1"}, "[1]"},
		"filtered":        {nil, []string{"unwanted", "1"}, "[0]"},
		"local":           {nil, []string{PropertyLocal, "unchanged"}, "[0]"},
		"from there":      {nil, []string{origin.PropertyFrom, "core"}, "[0]"},
		"another edge":    {[]string{origin.Property, "site-1"}, []string{origin.Property, "site-2"}, "[0 1]"},
		"not retained":    {[]string{mqttprops.Retain, "1"}, nil, "[0 1]"},
		"expiring":        {nil, []string{mqttprops.Expiry, "1"}, "[0 1]"},
		"expiring sooner": {[]string{outcome.PropertyTTL, "9"}, []string{outcome.PropertyTTL, "1"}, "[0 1]"},
		"delayed":         {nil, []string{message.PropertyTimerDelaySeconds, "60"}, "[0 1]"},
		"requests":        {[]string{mqttprops.Response, "r"}, []string{mqttprops.Response, "r"}, "[0 1]"},
	} {
		t.Run(name, func(t *testing.T) {
			latestWins(t, func(t *testing.T, s *site) {
				s.settings.Rules[0].Filter = "unwanted IS NULL"
				s.start()
				s.offline(func() {
					s.put("t", "a", 1, c.first...)
					s.put("t", "a", 1, c.second...)
				})
				s.drained()
				want(t, "offsets", fmt.Sprint(offsetsOf(s.core.of("t"))), c.arrive)
			})
		})
	}
}

func TestKeyAndFilterOfASweepMayBeFieldsOfTheBody(t *testing.T) {
	latestWins(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Order: streams.LatestWins, KeyField: "id"}
		s.settings.Rules[0].Filter = "body.unwanted IS NULL"
		s.start()
		s.offline(func() {
			var b spool.Batch
			for _, body := range []string{`{"id":1}`, `{"id":2}`, `{}`, `{"id":1}`, `{}`, `{"id":2,"unwanted":1}`} {
				m := message.Message{Body: []byte(body)}
				m.SetProperty("k", "the producer's")
				_, err := b.Add(s.spool.Queue("t", 0), &m)
				s.must(err)
			}
			s.must(s.spool.Append(&b))
			s.must(s.spool.WaitDurable(t.Context(), b.End()))
		})
		s.drained()
		want(t, "offsets", fmt.Sprint(offsetsOf(s.core.of("t"))), "[1 2 3 4]")
	})
}

func TestReloadedFilterAppliesToTheRestOfASweep(t *testing.T) {
	latestWins(t, func(t *testing.T, s *site) {
		s.limit(Profile{Rate: bodyBytes / 10})
		s.tune(func(u *Upstream) { u.Limit.Messages = 1 })
		s.start()
		s.offline(func() {
			s.putKeys("t", "first", 3)
			s.put("t", "a", 1)
			s.put("t", "a", 1, "unwanted", "1")
		})
		s.settings.Rules[0].Filter = "unwanted IS NULL"
		s.reload()
		s.drained()
		want(t, "offsets", fmt.Sprint(offsetsOf(s.core.of("t", "a"))), "[3]")
	})
}

func TestAwaitedAcknowledgementIsNotSuperseded(t *testing.T) {
	latestWins(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Order: streams.LatestWins, Ack: protocol.LevelUpstream}
		s.start()
		s.put("t", "a", 3)
		s.drained()
		want(t, "values", s.core.seen().stored, 3)
	})
}

func TestRefusedKeyBecomesADeadLetterAndStarvesNoOther(t *testing.T) {
	withWebhook(t, streams.Policy{Order: streams.LatestWins}, func(t *testing.T, s *site, r *refuser) {
		for range 120 {
			s.accept("t", "bad", 1)
			s.put("t", "good", 1)
			pass(time.Second)
		}
		within(t, "newest value", slices.Max(r.arrivals()), 120, 239)
		want(t, "in order", slices.IsSorted(r.arrivals()), true)
		want(t, "dead letters", s.letters.Status().Messages > 0, true)
	})
}

func TestKeysBeyondTheLimitAreSentAfterALinearSurvey(t *testing.T) {
	fixture.Slow(t)
	latestWins(t, func(t *testing.T, s *site) {
		const keys = maxSweepKeys + 1000
		var read atomic.Int64
		s.reading = func(inner reader) reader {
			return func(q *spool.Queue, from int64, limit spool.Limit, filter spool.Filter, into *spool.Records) spool.ReadResult {
				result := inner(q, from, limit, filter, into)
				read.Add(result.Next - from)
				return result
			}
		}
		s.segment = 16 << 20
		s.tune(func(u *Upstream) { u.FreshShare = 0 })
		s.start()
		s.offline(func() {
			for range 3 {
				s.putKeys("t", "device", keys)
			}
		})
		s.drained()
		want(t, "staleness", s.staleness(keys), 0)
		want(t, "values", s.core.seen().stored, maxSweepKeys+3*1000)
		within(t, "messages read", read.Load(), 2*3*keys, 6*3*keys)
		wantKeysInOrder(t, s.core.of("t"))
	})
}

func TestSweepsShareTheirMemory(t *testing.T) {
	const keys = 2 * minSweepKeys
	for sentBefore, values := range map[int64]int{0: minSweepKeys + 2*(keys-minSweepKeys), 2 * keys: keys} {
		latestWins(t, func(t *testing.T, s *site) {
			s.tune(func(u *Upstream) { u.FreshShare = 0 })
			s.start()
			s.sweptKeys.Add(maxSetKeys) // as if by other queues
			ledger := s.plan.Load().schedulers["core"].deliveries
			state := ledger.State(forward.Source{Topic: "t"}, 0)
			defer runtime.KeepAlive(state) // the ledger has only a weak pointer to it
			state.Sent = sentBefore        // as if before a crash
			s.offline(func() {
				s.putKeys("t", "device", keys)
				s.putKeys("t", "device", keys)
			})
			s.drained()
			want(t, "values", s.core.seen().stored, values)
			s.sweptKeys.Add(-maxSetKeys)
		})
	}
}

// An upstream that recognizes copies by their ids would store an older value that a restart sends for the first time.
func TestPowerCutsInASweepBringNoOlderValue(t *testing.T) {
	fixture.Slow(t)
	latestWins(t, func(t *testing.T, s *site) {
		sent, newest := map[int64]bool{}, map[string]int64{}
		s.limit(Profile{Rate: 5 * bodyBytes})
		s.fragile()
		s.start()
		s.core.behave(func(b forward.Batch) (int, int, error) {
			for _, m := range b.Messages {
				key, _ := m.Property("k")
				if !sent[m.QueueOffset] && m.QueueOffset < newest[key] {
					t.Errorf("%s: offset %d came after %d", key, m.QueueOffset, newest[key])
				}
				sent[m.QueueOffset] = true
				newest[key] = max(newest[key], m.QueueOffset)
			}
			return taking(b)
		})
		for cut := range 12 {
			s.put("t", fmt.Sprint("slow", cut), 1)
			s.report(20, time.Duration(2+cut)*time.Second)
			s.powerCut(uint64(cut), 0)
		}
		s.drained()
		want(t, "slow keys", len(s.core.of("t", numberedKeys("slow", 12)...)), 12)
		want(t, "last value", s.core.of("t", "device19")[len(s.core.of("t", "device19"))-1].offset, s.spool.Queue("t", 0).Max()-1)
	})
}

func TestEachDriverGetsTheNewestValues(t *testing.T) {
	fixture.Slow(t)
	for _, style := range []refusalStyle{{"single", 500}, {"lines", 500}, {"5", 0x83}, {"3.1.1", 0}} {
		latestWins(t, func(t *testing.T, s *site) {
			r := new(refuser)
			sender, err := r.serve(s, style)
			s.must(err)
			s.settings.Rules[0].Body = "~{property.k}~{offset}"
			s.core.behave(refusing)
			s.start()
			for range 2000 {
				s.putKeys("t", "good", 5)
			}
			s.tune(func(u *Upstream) { u.Sender = sender })
			s.reload()
			pass(5 * time.Second)
			want(t, style.protocol, fmt.Sprint(r.arrivals()), "[9995 9996 9997 9998 9999]")
		})
	}
}

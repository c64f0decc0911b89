package kafka

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

const (
	hourMillis = 3_600_000
	unlimited  = math.MaxInt64
)

func (r *rig) startNew(o Options) *Driver {
	r.t.Helper()
	return r.startWith(new(forwardtest.NoteStore).Open("edge"), o)
}

// requireTimestamp checks the newest record of a driver that has used one partition.
func (r *rig) requireTimestamp(want int64) {
	r.t.Helper()
	records := r.Records("orders")
	if got := records[len(records)-1].Timestamp; got != want {
		r.t.Errorf("the last record has the timestamp %d, want %d", got, want)
	}
}

// requireProblem checks that the driver has one problem with some words in its cause, or none if those are empty.
func requireProblem(t *testing.T, d *Driver, words string) {
	t.Helper()
	problems := d.problems("core")
	if len(problems) != min(len(words), 1) || words != "" && !strings.Contains(problems[0].Cause, words) {
		t.Errorf("the problems are %v, want %q", problems, words)
	}
}

func TestRefusedTimeIsReplaced(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		clock       kafkatest.Clock
		newest, age time.Duration // before the brokers' time; newest is 0 in an empty partition
	}{
		"ahead of Kafka 4":      {clock: kafkatest.Clock{Ahead: -2 * time.Hour, Before: unlimited, After: hourMillis}, newest: day},
		"ahead of another lead": {clock: kafkatest.Clock{Ahead: -2 * time.Hour, Before: unlimited, After: 1000}},
		"behind Kafka 3":        {clock: kafkatest.Clock{Ahead: 30 * day, Before: hourMillis, After: unlimited}},
		"behind Kafka 4":        {clock: kafkatest.Clock{Ahead: 30 * day, Before: 7 * 24 * hourMillis, After: hourMillis}},
		"equal limits":          {clock: kafkatest.Clock{Ahead: day, Before: 60_000, After: 60_000}, newest: time.Hour},
		"wide limits":           {kafkatest.Clock{Ahead: 30 * day, Before: 24 * hourMillis, After: 999 * hourMillis}, time.Minute, time.Minute},
		"no range":              {kafkatest.Clock{Ahead: -day, Before: unlimited, After: hourMillis, Terse: true}, time.Minute, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, o Options) {
				r, ms := newRig(t), forwardtest.Spooled(0, 4)
				r.SetClock(c.clock)
				if c.newest > 0 {
					r.AppendAt("orders", time.Now().Add(c.clock.Ahead-c.newest))
				}
				d := r.startNew(o)
				for i := range 3 {
					forwardtest.SendAll(t, d, ms[i:i+1])
					r.requireTimestamp(time.Now().Add(c.clock.Ahead - c.age).UnixMilli())
					requireProblem(t, d, "with a timestamp")
					time.Sleep(substituteLifetime)
				}

				r.SetClock(kafkatest.Clock{})
				forwardtest.SendAll(t, d, ms[3:])
				r.requireTimestamp(time.Now().UnixMilli())
				r.requireBodies("orders", ms)
				requireProblem(t, d, "")
				requireNoRanges(t, d)
			})
		})
	}
}

func TestRefusedTimeWithoutASubstituteIsLeftOut(t *testing.T) {
	inBothModes(t, func(t *testing.T, o Options) {
		r := newRig(t)
		r.SetClock(kafkatest.Clock{Ahead: 48 * time.Hour, Before: hourMillis, After: hourMillis, Terse: true})
		r.AppendAt("orders", time.Now().Add(time.Hour)) // which is refused too
		d := r.startNew(o)
		forwardtest.SendAll(t, d, forwardtest.Spooled(0, 1))
		r.requireTimestamp(noTimestamp)
		requireProblem(t, d, "without a timestamp")
	})
}

func TestHostWithoutADateFollowsTheNewestRecord(t *testing.T) {
	for _, o := range []Options{{}, {NoTransactions: true}} {
		fixture.BubbleWithoutDate(t, func(t *testing.T) {
			r, ms := newRigWith(t, kafkatest.Options{}), forwardtest.Spooled(0, 4)
			d := r.startNew(o)
			r.AppendAt("orders", time.Unix(60, 0)) // from another host without a date
			forwardtest.SendAll(t, d, ms[:1])
			r.requireTimestamp(noTimestamp)
			requireProblem(t, d, "without a timestamp")

			date := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
			r.AppendAt("orders", date)
			r.sendFailing(d, ms[1:2], kmsg.ListOffsets, kerr.KafkaStorageError)
			forwardtest.SendAll(t, d, ms[1:2])
			r.requireTimestamp(date.UnixMilli())
			requireProblem(t, d, "newest record: this host's clock is not set")

			time.Sleep(3 * time.Hour) // time passes in a partition without other producers too
			forwardtest.SendAll(t, d, ms[2:3])
			r.requireTimestamp(date.Add(3 * time.Hour).UnixMilli())

			time.Sleep(newestRecordAge)
			r.AppendAt("orders", date.Add(9*time.Hour))
			forwardtest.SendAll(t, d, ms[3:4])
			r.requireTimestamp(date.Add(9 * time.Hour).UnixMilli())
			r.requireBodies("orders", ms)
		})
	}
}

func FuzzTimeInRefusal(f *testing.F) {
	const now = 1776144351248
	text := "INVALID_TIMESTAMP: out of range. The timestamp should be within [-9223370260710424559, 1776147951248]"
	if millis, ok := timeInRefusal(text, noTimestamp); millis != now || !ok {
		f.Errorf("got %d, %t", millis, ok)
	}
	f.Add(text, int64(noTimestamp))
	f.Add(fmt.Sprintf("should be within [%d, %d]", now-5, now+5), int64(now))
	f.Fuzz(func(t *testing.T, text string, newest int64) {
		if millis, ok := timeInRefusal(text, newest); ok && (millis <= 0 || !clock.IsSet(time.UnixMilli(millis))) {
			t.Errorf("%q gives the timestamp %d", text, millis)
		}
	})
}

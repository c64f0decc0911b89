package duetime

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
)

// stored returns a message with properties written as "A=1 B=2".
func stored(at time.Time, properties string) message.Message {
	return message.Message{StoreTimestamp: at.UnixMilli(), Properties: []byte(strings.NewReplacer("=", "\x01", " ", "\x02").Replace(properties))}
}

// wantSent checks the properties that a broker gets after a forwarder and a sender have rewritten m, 5 s
// after its store was opened.
func wantSent(t *testing.T, name string, m message.Message, levels message.DelayLevels, properties string) {
	t.Helper()
	Pin(nil, &m, levels, Store{Opened: time.Now().Add(-5 * time.Second)})
	ForBroker(nil, &m)
	got, want := message.ParseProperties(m.Properties), message.ParseProperties(stored(time.Time{}, properties).Properties)
	if !maps.Equal(got, want) {
		t.Errorf("%s: sent with %v, want %v", name, got, want)
	}
}

func at(d time.Duration) string {
	return fmt.Sprint("TIMER_DELIVER_MS=", time.Now().Add(d).UnixMilli())
}

func remaining(d time.Duration) string {
	return fmt.Sprint(at(d), " TIMER_DELAY_MS=", d.Milliseconds())
}

func TestUnmarkedDelaysCountFromTheStoreTime(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		levels, before := message.DelayLevels{time.Second, time.Hour}, time.Now().Add(-20*time.Second)
		for properties, want := range map[string]string{
			"DELAY=1":                            "SLUICE_DELAY_LEVEL=1",
			"DELAY=9 TIMER_DELAY_SEC=1":          remaining(time.Hour-20*time.Second) + " SLUICE_DELAY_LEVEL=2",
			"DELAY=0 TIMER_DELAY_SEC=60":         remaining(40 * time.Second),
			"TIMER_DELAY_MS=20001 A=b":           remaining(time.Millisecond) + " A=b",
			"TIMER_DELAY_MS=20000":               "",
			"TIMER_DELAY_SEC=60 TIMER_OUT_MS=1":  remaining(40 * time.Second),
			"DELAY=2 SLUICE_DELAY_LEVEL=2":       "SLUICE_DELAY_LEVEL=2",
			"DELAY=2 SLUICE_DELAY_LEVEL=1":       remaining(time.Hour-20*time.Second) + " SLUICE_DELAY_LEVEL=2",
			"DELAY=soon":                         "DELAY=soon",
			at(time.Minute):                      at(time.Minute),
			at(-time.Minute):                     at(-time.Minute), // the edge's clock may be fast
			at(-time.Minute) + " TIMER_OUT_MS=1": "TIMER_OUT_MS=1",
		} {
			wantSent(t, properties, stored(before, properties), levels, want)
		}
		imported := stored(before, "DELAY=2 REAL_TOPIC=t")
		imported.Topic = "t"
		wantSent(t, "imported from a broker", imported, levels, "REAL_TOPIC=t SLUICE_DELAY_LEVEL=2")
		wantSent(t, "clock set back", stored(time.Now().AddDate(26, 0, 0), "TIMER_DELAY_SEC=60"), nil, remaining(time.Minute))
	})
}

func TestFinishedDelayIsDueWhateverTheClockHasSaid(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		for _, ahead := range []time.Duration{0, 8 * time.Hour} {
			for _, properties := range []string{"DELAY=5", "TIMER_DELAY_SEC=9 TIMER_OUT_MS=1", remaining(time.Minute), at(ahead + time.Minute)} {
				m := stored(time.Now().Add(ahead), properties)
				Finish(nil, &m, nil)
				if due, _ := Of(&m); due.After(time.Now()) {
					t.Errorf("%q, stored %v ahead, waits until %v", properties, ahead, due)
				}
			}
		}
	})
}

func TestMarkedDelayIgnoresClockSteps(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		for _, step := range []time.Duration{0, time.Hour, -time.Hour, 29 * 365 * 24 * time.Hour, -85 * 365 * 24 * time.Hour} {
			m := stored(time.Now().Add(-step), at(time.Minute-step))
			m.Properties = AppendMark(m.Properties, time.Now().Add(time.Minute))
			time.Sleep(20*time.Second + time.Microsecond)
			wantSent(t, step.String(), m, nil, at(40*time.Second-time.Microsecond)+" TIMER_DELAY_MS=40000")
			time.Sleep(40*time.Second - time.Microsecond)
			wantSent(t, step.String(), m, nil, "")
		}
	})
}

func TestMarkIsTheUptimeOfTheBoot(t *testing.T) {
	end, ok := MarkedEnd([]byte(clock.Boot() + ":" + strconv.FormatInt(int64(clock.Uptime(time.Now())+time.Hour), 10)))
	if !ok || time.Until(end).Round(10*time.Minute) != time.Hour {
		t.Errorf("the delay ends at %v, known %t; want in an hour", end, ok)
	}
}

func TestReleasedMessageStaysDueAfterAStepBack(t *testing.T) {
	then := strconv.FormatInt(time.Now().Add(time.Hour).UnixMilli(), 10)
	m := message.Message{Properties: message.AppendProperty(nil, message.PropertyTimerDeliverMillis, then)}
	m.SetProperty(message.PropertyTimerDequeueMillis, then)
	due, _ := Of(&m)
	if due.After(time.Now()) {
		t.Errorf("it waits again until %v", due)
	}
}

func TestDelayFromAnotherBoot(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		time.Sleep(time.Hour) // as a slave
		for age, want := range map[time.Duration]string{
			20 * time.Second: remaining(40 * time.Second),
			time.Hour:        "",
			-time.Hour:       remaining(55 * time.Second), // the clock was set back; only the time since the opening counts
		} {
			wantSent(t, age.String(), stored(time.Now().Add(-age), at(time.Minute-age)+" SLUICE_NOT_BEFORE=other:1"), nil, want)
		}
	})
}

// FuzzForBroker checks that a broker never gets a level or a mark with a valid delay, nor an empty duration.
func FuzzForBroker(f *testing.F) {
	for _, seed := range []string{
		"DELAY=3", "TIMER_DELAY_SEC=9223372036854775807", "TIMER_DELIVER_MS=-9223372036854775808 SLUICE_NOT_BEFORE=x",
		"TIMER_DELIVER_MS=1 SLUICE_NOT_BEFORE=" + clock.Boot() + ":9223372036854775807",
	} {
		f.Add(seed, int64(1))
	}
	f.Fuzz(func(t *testing.T, properties string, storeTime int64) {
		m := stored(time.UnixMilli(storeTime), properties)
		if _, ok := Of(&m); !ok {
			return
		}
		Pin(nil, &m, nil, Store{Opened: time.Now()})
		ForBroker(nil, &m)
		p := message.ParseProperties(m.Properties)
		if left := p["TIMER_DELAY_MS"]; p["DELAY"]+p["TIMER_DELAY_SEC"]+p[PropertyNotBefore] != "" || left == "0" || strings.HasPrefix(left, "-") {
			t.Errorf("%q is sent as %v", properties, p)
		}
	})
}

func TestDelayFromAResumedBootKeepsWhatIsLeft(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const weekend = 62 * time.Hour
		store := Store{Opened: time.Now(), TimeLeft: func(boot string, date time.Time) (time.Duration, bool) {
			return time.Until(date) + weekend - time.Minute, boot == "resumed"
		}}
		for boot, want := range map[string]time.Duration{"resumed": 59 * time.Minute, "other": 0} {
			m := stored(time.Now().Add(-weekend), at(time.Hour-weekend)+" "+PropertyNotBefore+"="+boot+":1")
			Pin(nil, &m, nil, store)
			if due, delayed := Of(&m); delayed != (want > 0) || (delayed && time.Until(due) != want) {
				t.Errorf("%s: due at %v, want in %v", boot, due, want)
			}
		}
	})
}

package delay

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

func TestStepChangesNoDelay(t *testing.T) {
	fixture.Slow(t)
	for _, step := range []time.Duration{20 * time.Second, -20 * time.Second, 8 * time.Hour, -8 * time.Hour} {
		for _, when := range []string{"running", "stopped", "crash"} {
			for _, edge := range []bool{false, true} {
				t.Run(fmt.Sprintf("%v %s %t", step, when, edge), func(t *testing.T) {
					fixture.Bubble(t, func(t *testing.T) { testStepChangesNoDelay(t, step, when, edge) })
				})
			}
		}
	}
}

func testStepChangesNoDelay(t *testing.T, step time.Duration, when string, edge bool) {
	var h hostclock.Host
	onHost := func(o *Options, so *spool.Options) {
		o.Now, o.Monotonic, o.Sidecar, so.Clock = h.Now, true, edge, h.Restart()
	}
	s, began := start(t, t.TempDir(), onHost), time.Now()
	recall := func(body string, delay time.Duration) {
		t.Helper()
		handle := message.RecallHandle{Topic: "t", Time: outOf(began.Add(delay).UnixMilli(), false) + 1, UniqueKey: "key-" + body}
		outcome, err := s.Recall(t.Context(), handle, h.Now(), host)
		if outcome != Recalled {
			t.Fatalf("recall of %s: %v, %v", body, outcome, err)
		}
	}
	wantAt := func(passed time.Duration, want ...string) {
		t.Helper()
		time.Sleep(passed - time.Since(began))
		got := slices.Sorted(slices.Values(bodies(s.came())))
		if !slices.Equal(got, want) {
			t.Fatalf("after %v came %q, want %q", passed, got, want)
		}
	}
	s.send(mail("a", message.PropertyDelay, "5"), in(time.Minute, "b"), in(50*time.Second, "x"), in(55*time.Second, "y"))
	recall("x", 50*time.Second)
	wantAt(5 * time.Second)
	if when == "stopped" {
		s.stop()
	}
	h.Set(step)
	time.Sleep(1500 * time.Millisecond)
	if when != "running" {
		synctest.Wait()
		dir := t.TempDir()
		fixture.Must(t, os.CopyFS(dir, os.DirFS(s.dir)))
		s.stop()
		s = start(t, dir, onHost)
	}
	wantAt(10 * time.Second)
	s.send(mail("c", message.PropertyDelay, "5"), in(time.Minute, "d"))
	wantAt(45 * time.Second)
	recall("y", 55*time.Second)
	recall("y", 55*time.Second)
	const margin = 20 * time.Millisecond
	wantAt(time.Minute - margin)
	wantAt(time.Minute+margin, "a", "b")
	wantAt(70*time.Second-margin, "a", "b")
	wantAt(70*time.Second+margin, "a", "b", "c", "d")
	h.Set(9 * time.Hour)
	wantAt(75*time.Second, "a", "b", "c", "d")
	for _, m := range s.came() {
		message.EachProperty(m.Properties, func(name, _ []byte) bool {
			if isStepProperty(name) {
				t.Errorf("%s came with %s", m.Body, name)
			}
			return true
		})
	}
	if s.Figures().Waiting != 0 {
		t.Errorf("the figures are %+v", s.Figures())
	}
}

// The clock is stepped after each of its readings in turn, while messages are accepted and while they wait.
func TestStepBetweenTwoReadingsChangesNoDelay(t *testing.T) {
	for _, step := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
		for after, stepped := int64(1), true; stepped; after++ {
			fixture.Bubble(t, func(t *testing.T) {
				var h hostclock.Host
				var left atomic.Int64 // readings until the step
				now := func() time.Time {
					read := h.Now()
					if left.Add(-1) == 0 {
						h.Set(step)
					}
					return read
				}
				s := start(t, t.TempDir(), func(o *Options, so *spool.Options) { o.Now, o.Monotonic, so.Clock = now, true, h.Restart() })
				synctest.Wait()
				left.Store(after)
				s.send(mail("a", message.PropertyDelay, "2"), in(5*time.Second, "b"))
				synctest.Sleep(2 * time.Second)
				stepped = left.Swap(0) <= 0
				synctest.Sleep(2900 * time.Millisecond)
				early := bodies(s.came())
				synctest.Sleep(200 * time.Millisecond)
				if all := bodies(s.came()); len(early) > 0 || len(all) != 2 {
					t.Errorf("step of %v after reading %d: %q came early, and %q in all", step, after, early, all)
				}
			})
		}
	}
}

func TestDurationFromAClockAheadBeginsAgain(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var h hostclock.Host
		onHost := func(o *Options, so *spool.Options) { o.Now, o.Monotonic, so.Clock = h.Now, true, h.Boot() }
		h.Set(8 * time.Hour)
		s, due := start(t, t.TempDir(), onHost), h.Now().Add(time.Minute).UnixMilli()
		at := func(body string) message.Message {
			return mail(body, message.PropertyTimerDeliverMillis, strconv.FormatInt(due, 10))
		}
		for _, m := range []message.Message{in(time.Minute, "core"), at("edge"), at("absolute")} {
			fixture.Must(t, readdress(&m, message.TopicWheelTimer, 0, message.PropertyTimerOutMillis, outOf(due, false)))
			if string(m.Body) != "absolute" {
				m.SetProperty(duetime.PropertyNotBefore, "another-boot:1")
			}
			s.send(m)
		}
		s.stop()
		h.Set(0)
		s = start(t, s.dir, onHost)
		wantAfter := func(wait time.Duration, want ...string) {
			t.Helper()
			time.Sleep(wait)
			if got := bodies(s.came()); !slices.Equal(got, want) {
				t.Fatalf("came %q, want %q", got, want)
			}
		}
		wantAfter(2 * time.Minute) // this clock may be the wrong one
		h.Synchronize()
		wantAfter(59 * time.Second)
		wantAfter(10*time.Second, "core", "edge")
		h.Set(9 * time.Hour)
		wantAfter(10*time.Second, "core", "edge", "absolute")
	})
}

func TestTimeOffAroundAResumedBootEndsNoDuration(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		const weekend, level = 62 * time.Hour, 14 // ten minutes
		var h hostclock.Host
		onHost := func(o *Options, so *spool.Options) { o.Now, o.Monotonic, so.Clock = h.Now, true, h.Boot() }
		h.Set(-weekend)
		s := start(t, t.TempDir(), onHost)
		reboot := func() {
			s.stop()
			s = start(t, s.dir, onHost)
		}
		wantAfter := func(wait time.Duration, want ...string) {
			t.Helper()
			time.Sleep(wait)
			if got := slices.Sorted(slices.Values(bodies(s.came()))); !slices.Equal(got, want) {
				t.Fatalf("came %q, want %q", got, want)
			}
		}
		reboot()
		mark, out := s.o.Spool.Clock().Read().Boot+":1", outOf(h.Now().Add(10*time.Minute).UnixMilli(), false)
		timed, leveled, absolute := mail("timer"), mail("level"), mail("absolute")
		fixture.Must(t, readdress(&timed, message.TopicWheelTimer, 0, message.PropertyTimerOutMillis, out),
			readdress(&absolute, message.TopicWheelTimer, 0, message.PropertyTimerOutMillis, out),
			readdress(&leveled, message.TopicSchedule, level-1, message.PropertyDelay, level))
		timed.SetProperty(duetime.PropertyNotBefore, mark)
		leveled.SetProperty(propertyWaitsSince, mark)
		s.send(timed, leveled, absolute)
		wantAfter(3 * time.Minute)
		reboot()
		wantAfter(time.Minute)
		h.Synchronize()
		wantAfter(time.Minute, "absolute")
		reboot()
		wantAfter(5*time.Minute-time.Second, "absolute")
		wantAfter(2*time.Second, "absolute", "level", "timer")
	})
}

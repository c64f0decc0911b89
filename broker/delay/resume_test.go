package delay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// TestLevelOffsetOutsideOfItsQueue (fault F38): whatever the file says, messages come once.
func TestLevelOffsetOutsideOfItsQueue(t *testing.T) {
	fixture.Slow(t)
	for _, offsets := range []string{"{3:1002}", "{3:-5}", "{3:0}", "{}", "{3:1,99:7}"} {
		fixture.Bubble(t, func(t *testing.T) {
			c, dir := newClock(), t.TempDir()
			s := start(t, dir, c.wall)
			s.send(mail("0", message.PropertyDelay, "3"), mail("1", message.PropertyDelay, "3"))
			c.add(10 * time.Second)
			wantBodies(t, s.came(), "0", "1")
			s.stop()
			text := fmt.Sprintf(`{"dataVersion":{"counter":1,"stateVersion":0,"timestamp":1},"offsetTable":%s}`, offsets)
			if err := os.WriteFile(filepath.Join(dir, "config", "delayOffset.json"), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
			s = start(t, dir, c.wall)
			s.send(mail("next", message.PropertyDelay, "3"))
			c.add(10 * time.Second)
			if got := bodies(s.came()); !slices.Equal(got, []string{"0", "1", "next"}) {
				t.Errorf("with %s came %q", offsets, got)
			}
		})
	}
}

// TestFailureAmongMessages: where one of many can never be stored, and the disk fails while the
// others are, each of these comes once however often that is tried again.
func TestFailureAmongMessages(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := newClock()
		s := start(t, t.TempDir(), c.wall)
		for i := range 10 {
			s.send(at(c.ms.Load()+1000, fmt.Sprint("timer ", i)), mail(fmt.Sprint("level ", i), message.PropertyDelay, "1"))
		}
		var fails atomic.Bool
		fails.Store(true)
		s.refuseWith(func(ms []message.Message) error {
			has := func(number byte) bool {
				return slices.ContainsFunc(ms, func(m message.Message) bool { return m.Body[6] == number })
			}
			switch {
			case has('8'):
				return fmt.Errorf("release: %w", spool.ErrTooLarge)
			case has('7') && fails.Load():
				return errors.New("disk away")
			}
			return nil
		})
		c.add(time.Minute)
		time.Sleep(time.Minute)
		fails.Store(false)
		time.Sleep(time.Minute)
		if got := s.came(); len(got) != 18 {
			t.Errorf("%d messages came: %q", len(got), bodies(got))
		}
	})
}

// TestDeliveryThatFails (fault F39): messages that cannot be stored when they are due come
// once and in order when they can be; one that never can does not hold up the others.
func TestDeliveryThatFails(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := newClock()
		s := start(t, t.TempDir(), c.wall)
		var want []string
		for i := range 5 {
			s.send(at(c.ms.Load()+1000+int64(i*2), fmt.Sprint("timer ", i)), mail(fmt.Sprint("level ", i), message.PropertyDelay, "1"))
			want = append(want, fmt.Sprint("timer ", i), fmt.Sprint("level ", i))
		}
		var tries atomic.Int64
		s.refuseWith(func([]message.Message) error { tries.Add(1); return errors.New("disk away") })
		c.add(time.Minute)
		if wantBodies(t, s.came()); tries.Load() < 2 {
			t.Errorf("tried %d times", tries.Load())
		}
		s.refuseWith(func(ms []message.Message) error {
			if slices.ContainsFunc(ms, func(m message.Message) bool { return string(m.Body) == "timer 2" }) {
				return fmt.Errorf("release: %w", spool.ErrTooLarge)
			}
			return nil
		})
		c.add(time.Minute)
		got := bodies(s.came())
		want = slices.DeleteFunc(want, func(body string) bool { return body == "timer 2" })
		slices.Sort(want)
		sorted := slices.Sorted(slices.Values(got))
		if !slices.Equal(sorted, want) {
			t.Errorf("came %q", got)
		}
		for _, kind := range []string{"timer", "level"} {
			of := slices.DeleteFunc(slices.Clone(got), func(body string) bool { return body[:5] != kind })
			if !slices.IsSorted(of) {
				t.Errorf("came as %q", of)
			}
		}
	})
}

// TestTimerLogIsAnIndex: whatever is lost or damaged of it, also while it is in use, it is
// made anew from the queue, and every message comes once.
func TestTimerLogIsAnIndex(t *testing.T) {
	fixture.Slow(t)
	each := func(f func(path string) error) func(t *testing.T, dir string) {
		return func(t *testing.T, dir string) {
			files, err := filepath.Glob(filepath.Join(dir, "timer", "*"))
			if err != nil || len(files) == 0 {
				t.Fatalf("files are %q, %v", files, err)
			}
			for _, path := range files {
				if err := f(path); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	for name, harm := range map[string]func(t *testing.T, dir string){
		"nothing":   func(*testing.T, string) {},
		"directory": func(t *testing.T, dir string) { _ = os.RemoveAll(filepath.Join(dir, "timer")) },
		"files":     each(os.Remove),
		"ends":      each(func(path string) error { return os.Truncate(path, 30) }),
		"more":      each(func(path string) error { return appendTo(path, make([]byte, 45)) }),
		"bytes":     each(func(path string) error { return flip(path, 3) }),
		"a strange one": func(t *testing.T, dir string) {
			_ = os.WriteFile(filepath.Join(dir, "timer", "x-y"), []byte("x"), 0o644)
		},
	} {
		for _, running := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " running ", running), func(t *testing.T) {
				fixture.Bubble(t, func(t *testing.T) {
					c, dir := newClock(), t.TempDir()
					s := start(t, dir, c.wall)
					var want []string
					for i := range 30 {
						want = append(want, fmt.Sprint(i))
						s.send(at(c.ms.Load()+int64(1+i%10)*1000+int64(i/10)*5*3600_000+10, want[i]))
					}
					c.add(5*time.Second + 10*time.Millisecond)
					if !running {
						s.stop()
					}
					harm(t, dir)
					if running { // a part of the log is looked for only when it is needed
						s.timer.mu.Lock()
						s.timer.soon = soon{max: maxSoon}
						s.timer.mu.Unlock()
					} else {
						s = start(t, dir, c.wall)
					}
					wantBodies(t, s.came(), want[:5]...)
					c.add(24 * time.Hour)
					wantBodies(t, s.came(), want...)
				})
			})
		}
	}
}

func appendTo(path string, more []byte) error {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = f.Write(more)
		err = errors.Join(err, f.Close())
	}
	return err
}

func flip(path string, at int) error {
	data, err := os.ReadFile(path)
	if err == nil {
		data[at] ^= 1
		err = os.WriteFile(path, data, 0o644)
	}
	return err
}

// TestLogThatLostItsEnd (fault F40): progress may be ahead of a log that was not flushed.
// New messages come nevertheless.
func TestLogThatLostItsEnd(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		dir, c := t.TempDir(), newClock()
		disk, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		async := func(_ *Options, so *spool.Options) { so.Flush, so.FlushInterval = spool.FlushAsync, time.Hour }
		s := start(t, dir, c.wall, async, func(o *Options, so *spool.Options) { o.FS, so.FS = disk, disk })
		for i := range 20 {
			s.send(at(c.ms.Load()+int64(i)*500, "lost"), mail("lost", message.PropertyDelay, "1"))
		}
		c.add(5 * time.Second)
		time.Sleep(2 * syncInterval)
		cut := filepath.Join(t.TempDir(), "cut")
		if err := disk.Crash(rand.New(rand.NewPCG(1, 1)), cut); err != nil {
			t.Fatal(err)
		}
		s = start(t, cut, c.wall, async)
		if end := s.timer.queue.Max(); end == 20 {
			t.Fatal("the log has all of it")
		}
		n := len(s.came())
		for i := range 5 {
			s.send(at(c.ms.Load()+int64(i+1)*2000+10, fmt.Sprint(i)), mail("level", message.PropertyDelay, "1"))
		}
		c.add(time.Minute)
		count := map[string]int{}
		for _, body := range bodies(s.came()[n:]) {
			count[body]++
		}
		for i := range 5 {
			if count[fmt.Sprint(i)] != 1 || count["level"] != 5 {
				t.Errorf("came %v", count)
			}
		}
	})
}

// TestApachesTimers: what waits in the timer wheel of Apache's broker comes, what that has
// delivered does not, nor twice what it has stored anew, and its recalls count.
func TestApachesTimers(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c, dir := newClock(), t.TempDir()
		s := open(t, dir, c.wall)
		noon := c.ms.Load()
		var b spool.Batch
		add := func(body string, out int64, props ...string) {
			m := mail(body, append([]string{message.PropertyTimerOutMillis, fmt.Sprint(out), message.PropertyRealTopic, "t", message.PropertyRealQueueID, "0"}, props...)...)
			if _, err := b.Add(s.spool.Queue(message.TopicWheelTimer, 0), &m); err != nil {
				t.Fatal(err)
			}
		}
		add("delivered", noon-5000)
		add("in time", noon+5000)
		add("rolled", noon+60_000)
		add("taken back", noon+5000)
		add("order", noon+5000, message.PropertyTimerDeleteUniqueKey, "t+key-taken back")
		add("order", noon+5000, message.PropertyTimerDeleteUniqueKey, "t+key-other")
		add("rolled", noon+60_000, message.PropertyTimerRollTimes, "1")
		add("not in the wheel yet", noon-7000)
		if err := errors.Join(s.spool.Append(&b), s.Close(), s.spool.Close()); err != nil {
			t.Fatal(err)
		}
		page := make([]byte, 4096)
		for i, v := range []int64{noon - 1000, 364, 7, 7, 0, noon, 12} {
			binary.BigEndian.PutUint64(page[8*i:], uint64(v))
		}
		for name, data := range map[string][]byte{"config/timercheck": page, "timerwheel": make([]byte, 64), "timerlog/00000000000000000000": page} {
			path := filepath.Join(dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 { // once more from progress of ours
			s = start(t, dir, c.wall)
			c.set(noon + 5999)
			wantBodies(t, s.came(), "not in the wheel yet")
			s.stop()
		}
		if left, _ := filepath.Glob(filepath.Join(dir, "timer[wl]*")); len(left) > 0 {
			t.Errorf("left are %q", left)
		}
		s = start(t, dir, c.wall)
		c.set(noon + 6000)
		wantBodies(t, s.came(), "not in the wheel yet", "in time")
		c.set(noon + 61_000)
		wantBodies(t, s.came(), "not in the wheel yet", "in time", "rolled")
	})
}

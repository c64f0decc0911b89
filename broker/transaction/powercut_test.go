package transaction

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A story is what a producer knows of its transactions.
type story struct {
	mu    sync.Mutex
	begun map[half]state // answered, with the decision that was answered
	tried map[half]state // decisions asked for
}

func (s *story) tell(h half, tried, answered state) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if tried != 0 {
		s.tried[h] = tried
	}
	if answered != 0 {
		s.begun[h] = answered
	}
}

// TestPowerCut cuts the power at points of a run and demands that what was answered is so,
// that nothing is delivered twice or after a rollback, and that all else can be decided. Where
// answers do not wait for the disk they may be taken back, but nothing comes twice.
func TestPowerCut(t *testing.T) {
	fixture.Slow(t)
	t.Run("sync", func(t *testing.T) { powerCuts(t, spool.FlushSync) })
	t.Run("async", func(t *testing.T) { powerCuts(t, spool.FlushAsync) })
}

func powerCuts(t *testing.T, mode spool.FlushMode) {
	cuts := 40
	if n, err := strconv.Atoi(os.Getenv("TRANSACTION_POWER_CUTS")); err == nil {
		cuts = n
	}
	root := t.TempDir()
	live := filepath.Join(root, "live")
	if err := os.Mkdir(live, 0o755); err != nil {
		t.Fatal(err)
	}
	disk, err := faultfs.New(live)
	if err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(uint64(cuts), 1))
	told := &story{begun: map[half]state{}, tried: map[half]state{}}
	type cut struct {
		dir          string
		begun, tried map[half]state
	}
	var mu sync.Mutex
	var list []cut
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == faultfs.Read || rng.IntN(25) > 0 || len(list) == cuts {
			return nil
		}
		told.mu.Lock()
		c := cut{filepath.Join(root, fmt.Sprint(len(list))), maps.Clone(told.begun), maps.Clone(told.tried)}
		told.mu.Unlock()
		if err := disk.Crash(rng, c.dir); err != nil {
			t.Error(err)
		}
		list = append(list, c)
		return nil
	})
	fixture.Bubble(t, func(t *testing.T) {
		b := start(t, live, func(so *spool.Options, o *Options) {
			so.FS, o.FS, so.Flush, so.FlushInterval = disk, disk, mode, 5*time.Millisecond
		})
		choice := rand.New(rand.NewPCG(2, 3))
		for i := 0; ; i++ {
			mu.Lock()
			done := len(list) == cuts
			mu.Unlock()
			if done {
				break
			}
			time.Sleep(time.Millisecond) // lets the periodic flush run
			h := b.begin(fmt.Sprint(i))
			told.tell(h, 0, open)
			if to := []state{0, committed, committed, rolledBack}[choice.IntN(4)]; to != 0 {
				told.tell(h, to, 0)
				if choice.IntN(3) == 0 {
					b.tell(request(h, to))
					continue
				}
				b.end(h, to, protocol.Success)
				told.tell(h, 0, to)
			}
			if i%5 == 0 {
				b.rounds(1)
			}
		}
	})
	for _, c := range list {
		t.Run(filepath.Base(c.dir), func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				if mode == spool.FlushAsync {
					checkOnce(t, c.dir, c.begun)
					return
				}
				checkAfterCut(t, c.dir, c.begun, c.tried)
			})
		})
	}
}

// checkOnce commits all that is left, whatever was said before.
func checkOnce(t *testing.T, dir string, begun map[half]state) {
	b := start(t, dir, nil)
	defer b.stop()
	want := map[string]int{}
	for _, key := range b.keys("t", 2) {
		want[key] = 1
	}
	for h := range begun {
		if b.ask(request(h, committed))[0] == protocol.Success {
			want[h.key] = 1
		}
	}
	got := map[string]int{}
	for _, key := range b.keys("t", 2) {
		got[key]++
	}
	if !maps.Equal(got, want) {
		t.Errorf("delivered %v, want %v", got, want)
	}
	if open := b.Stats().Open; open > 1 { // the newest may not be told of
		t.Errorf("%d are open after all were committed", open)
	}
}

func checkAfterCut(t *testing.T, dir string, begun, tried map[half]state) {
	b := start(t, dir, nil)
	defer b.stop()
	count := func() map[string]int {
		n := map[string]int{}
		for _, key := range b.keys("t", 2) {
			n[key]++
		}
		return n
	}
	delivered := count()
	for h, was := range begun {
		n := delivered[h.key]
		if was == committed && n != 1 || was == rolledBack && n != 0 || was == open && tried[h] != committed && n != 0 || n > 1 {
			t.Errorf("%s, %s, asked to be %s: delivered %d times", h.key, was, tried[h], n)
		}
		// Whatever it is, a decision to commit leaves it delivered once, or refused for good.
		got := b.ask(request(h, committed))[0]
		refused := was == rolledBack || was == open && tried[h] == rolledBack
		if got != protocol.Success && !(refused && got == protocol.IllegalOperation) || got == protocol.Success && was == rolledBack {
			t.Errorf("%s, %s, asked to be %s: commit is answered with %s", h.key, was, tried[h], got)
		}
		if got == protocol.Success {
			delivered[h.key] = 1
		}
	}
	for key, n := range count() {
		if n != delivered[key] {
			t.Errorf("%s was delivered %d times, want %d", key, n, delivered[key])
		}
	}
}

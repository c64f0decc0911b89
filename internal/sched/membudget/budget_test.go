package membudget

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"
)

const mib = 1 << 20

// hold returns a lease of input that must be free.
func hold(t *testing.T, b *Budget, size int) *Lease {
	t.Helper()
	l := b.Lease(Input)
	if !l.TryGrow(size) {
		t.Fatalf("%d bytes are not free: %+v", size, b.Usage()[Input])
	}
	return &l
}

// enqueue asks for input on another goroutine. The channel gets the lease, or nil after an error.
func enqueue(ctx context.Context, b *Budget, size int) chan *Lease {
	granted := make(chan *Lease, 1)
	go func() {
		if l := b.Lease(Input); l.Acquire(ctx, size) == nil {
			granted <- &l
		} else {
			granted <- nil
		}
	}()
	synctest.Wait()
	return granted
}

func TestSharesAddUpToTheBudget(t *testing.T) {
	var sum int64
	for _, u := range New(Default).Usage() {
		sum += u.Limit
	}
	if sum != Default+Default/12 {
		t.Errorf("the shares have %d bytes of %d", sum, Default)
	}
}

func TestLargeRequestsAreServedInOrderAndSmallOnesPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := WithInput(4 * mib)
		holder := hold(t, b, 3*mib)
		first, second := enqueue(t.Context(), b, 4*mib), enqueue(t.Context(), b, mib)
		if len(first)+len(second) != 0 {
			t.Fatal("a request has overtaken one that waits")
		}
		hold(t, b, smallRequest).Release()
		holder.Release()
		l := <-first
		if synctest.Wait(); len(second) != 0 {
			t.Fatal("the limit is exceeded")
		}
		l.Release()
		(<-second).Release()
		if u := b.Usage()[Input]; u.Used != 0 || u.Waiting != 0 || u.Waits != 2 {
			t.Errorf("in the end: %+v", u)
		}
	})
}

func TestOversizedRequestGetsTheShareToItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := WithInput(4 * mib)
		holder := hold(t, b, 1)
		huge := enqueue(t.Context(), b, 16*mib)
		if len(huge) != 0 {
			t.Fatal("it was served beside another holder")
		}
		holder.Release()
		l := <-huge
		if other := b.Lease(Input); other.TryGrow(mib) {
			t.Error("another large request was served beside it")
		}
		l.Release()
	})
}

func TestCancelledRequestLetsTheNextOnePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := WithInput(4 * mib)
		hold(t, b, 3*mib)
		ctx, cancel := context.WithCancel(t.Context())
		first, second := enqueue(ctx, b, 4*mib), enqueue(t.Context(), b, mib)
		cancel()
		if <-first != nil || <-second == nil || b.Used() != 4*mib {
			t.Errorf("after the cancellation: %+v", b.Usage()[Input])
		}
	})
}

func TestScarceSpareMemoryServesOnlySmallLeases(t *testing.T) {
	b := New(Default)
	most, l := b.Lease(Spare), b.Lease(Spare)
	if !most.TryResize(5*mib) || l.TryResize(64<<10) || !l.TryResize(32<<10) {
		t.Errorf("leases of %d and %d bytes", most.Size(), l.Size())
	}
	if most.TryResize(mib); !l.TryResize(64<<10) || b.Used() != mib+64<<10 {
		t.Errorf("%d bytes are used after the large lease has shrunk", b.Used())
	}
}

func TestRequestThatCanNeverFitIsToldTheLimit(t *testing.T) {
	b := New(Default)
	if err := b.CheckRequest(51 * mib); err != nil {
		t.Error(err)
	}
	if err := b.CheckRequest(51*mib + 1); err == nil || !strings.Contains(err.Error(), "53477376") {
		t.Errorf("above the limit: %v", err)
	}
}

// Requests of all sizes pass through all shares, and some give up. A deadlock fails the bubble.
func TestRandomRequestsStayWithinTheLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const largest = 10 * mib
		b := New(Default)
		var all sync.WaitGroup
		for seed := range uint64(50) {
			all.Go(func() {
				random := rand.New(rand.NewPCG(seed, 0))
				for range 20 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.IntN(100))*time.Millisecond)
					leases := []Lease{b.Lease(Input), b.Lease(Decoding), b.Lease(Staging), b.Lease(Output)}
					for i := range leases {
						if leases[i].Acquire(ctx, 1+random.IntN(largest>>random.IntN(10))) != nil {
							break
						}
						if u := b.Usage()[Input+Share(i)]; u.Used > max(u.Limit, largest+2*mib) {
							t.Errorf("over the limit: %+v", u)
						}
						time.Sleep(time.Duration(random.IntN(5)) * time.Millisecond)
					}
					for i := range leases {
						leases[i].Release()
					}
					cancel()
				}
			})
		}
		if all.Wait(); b.Used() != 0 || b.Usage()[Output].Waits == 0 {
			t.Errorf("in the end: %+v", b.Usage())
		}
	})
}

// transfer watches l while bytesPerSecond arrive for up to an hour. The channel gets the time of
// the eviction, or 0. The lease is released by then.
func transfer(t *testing.T, l *Lease, bytesPerSecond int) chan time.Duration {
	began, result := time.Now(), make(chan time.Duration, 1)
	evicted := make(chan error, 1)
	w := l.Watch(func(err error) { evicted <- err })
	go func() {
		var after time.Duration
		for after == 0 && time.Since(began) < time.Hour {
			select {
			case err := <-evicted:
				if after = time.Since(began); !errors.Is(err, ErrEvicted) {
					t.Errorf("evicted with %v", err)
				}
			case <-time.After(time.Second):
				w.Progress(bytesPerSecond)
			}
		}
		w.Stop()
		l.Release()
		result <- after
	}()
	return result
}

func TestWatchdog(t *testing.T) {
	for name, tt := range map[string]struct {
		sizes          []int
		bytesPerSecond int
		waiter         bool
		want           []time.Duration // sorted
	}{
		"stalled, and nobody waits":    {[]int{4 * mib}, 0, false, []time.Duration{0}},
		"stalled":                      {[]int{mib}, 0, true, []time.Duration{StallTimeout}},
		"trickling":                    {[]int{mib}, 1, true, []time.Duration{StallTimeout}},
		"slow peers keep half":         {[]int{2 * mib, 2 * mib}, 8 << 10, true, []time.Duration{0, SlowTimeout}},
		"slow, with most of the share": {[]int{3 * mib}, 8 << 10, true, []time.Duration{SlowTimeout}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := WithInput(4 * mib)
				var results []chan time.Duration
				for _, size := range tt.sizes {
					results = append(results, transfer(t, hold(t, b, size), tt.bytesPerSecond))
				}
				if tt.waiter {
					(<-enqueue(t.Context(), b, 4*mib)).Release()
				}
				var got []time.Duration
				for _, result := range results {
					got = append(got, <-result)
				}
				if slices.Sort(got); !slices.Equal(got, tt.want) || b.shares[Input].slow != 0 {
					t.Errorf("evicted after %v, want %v; %d bytes still count as slow", got, tt.want, b.shares[Input].slow)
				}
			})
		})
	}
}

// At 100 kbit/s no write completes for many seconds, while the send buffer drains and is refilled.
func TestWatchdogFollowsTheSendBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const bytesPerSecond, moving = 12_500, time.Minute
		b, began, evicted := WithInput(4*mib), time.Now(), make(chan time.Duration)
		l := hold(t, b, mib)
		w := l.WatchOutput(func(error) { evicted <- time.Since(began) }, func() int64 {
			return 100_000 - int64(min(time.Since(began), moving).Seconds()*bytesPerSecond)%64_000
		})
		waiter := enqueue(t.Context(), b, 4*mib)
		if after := <-evicted; after != moving+StallTimeout {
			t.Errorf("evicted after %v", after)
		}
		w.Stop()
		l.Release()
		(<-waiter).Release()
	})
}

func TestRecycledBufferIsReusedButNotKeptAlive(t *testing.T) {
	b := New(Default)
	buf := b.Buffer(100_000)
	if n := len(buf.Bytes); n < 100_000 || n > 100_000*9/8 {
		t.Fatalf("a buffer of %d bytes", n)
	}
	b.Recycle(buf)
	if b.Buffer(100_001) != buf || b.Buffer(100_000) == buf {
		t.Fatal("the buffer was not handed out exactly once")
	}
	b.Recycle(buf)
	bytes := weak.Make(&buf.Bytes[0])
	if runtime.GC(); bytes.Value() != nil {
		t.Error("the cache keeps the buffer alive")
	}
	runtime.KeepAlive(b)
}

func TestHugeRequestsOfTwoHalvesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := Halves(Default)
		first, forwarded, second := a.Lease(Staging), b.Lease(Staging), b.Lease(Decoding)
		if first.Acquire(t.Context(), 50*mib) != nil || forwarded.Acquire(t.Context(), 20*mib) != nil {
			t.Fatal("a request that is alone has failed")
		}
		go func() { _ = second.Acquire(t.Context(), 48*mib) }()
		if synctest.Wait(); b.Used() != 20*mib {
			t.Errorf("%d bytes beside a huge request", b.Used())
		}
		moved := first.Move()
		first.Release()
		moved.Release()
		if synctest.Wait(); b.Used() != 68*mib {
			t.Errorf("%d bytes after it", b.Used())
		}
	})
}

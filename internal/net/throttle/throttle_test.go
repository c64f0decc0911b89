package throttle

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func right() bool { return true }
func wrong() bool { return false }

func from(t *testing.T, address string) *Client {
	return NewClient(t.Context(), netip.MustParseAddr(address))
}

// wait returns how long a login takes.
func wait(t *testing.T, table *Table, c *Client, user string, isRight func() bool) time.Duration {
	t.Helper()
	began := time.Now()
	if err := table.Check(c, user, isRight); err != nil {
		t.Fatalf("the login was not checked: %v", err)
	}
	return time.Since(began)
}

func useUpBurst(t *testing.T, table *Table, address string) {
	t.Helper()
	for n := range burst {
		if got := wait(t, table, from(t, address), "u", wrong); got != 0 {
			t.Fatalf("failure %d took %v, want no wait", n, got)
		}
	}
}

func TestWhoWaitsForFailedLogins(t *testing.T) {
	for _, c := range []struct {
		guesser, other string
		want           time.Duration
	}{
		{"192.0.2.1", "192.0.2.1", interval},
		{"192.0.2.1", "::ffff:192.0.2.1", interval},
		{"192.0.2.1", "192.0.2.2", 0},
		{"2001:db8::1", "2001:db8::2", interval},
		{"2001:db8::1", "2001:db8:0:1::1", 0},
		{"127.0.0.1", "127.9.9.9", interval},
		{"127.0.0.1", "::1", interval},
		{"127.0.0.1", "0.0.0.0", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var table Table
			useUpBurst(t, &table, c.guesser)
			if got := wait(t, &table, from(t, c.other), "u", right); got != c.want {
				t.Errorf("after failures from %s, a right login from %s took %v, want %v", c.guesser, c.other, got, c.want)
			}
		})
	}
}

func TestOnlyTheUserWhoHasLoggedInDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		c := from(t, "192.0.2.1")
		wait(t, &table, c, "guest", right)
		useUpBurst(t, &table, "192.0.2.1")
		if got := wait(t, &table, c, "guest", right); got != 0 {
			t.Errorf("the connection's user waited %v, want no wait", got)
		}
		if got := wait(t, &table, c, "admin", right); got != interval {
			t.Errorf("another user on the connection waited %v, want %v", got, interval)
		}
		time.Sleep(burst * interval)
		useUpBurst(t, &table, "192.0.2.1")
	})
}

func TestALoggedInConnectionDoesNotAllocate(t *testing.T) {
	var table Table
	c := from(t, "192.0.2.1")
	if got := testing.AllocsPerRun(100, func() { _ = table.Check(c, "u", right) }); got != 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
}

func TestManyConnectionsShareOneRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		var judged atomic.Int64
		var guessers sync.WaitGroup
		ctx, cancel := context.WithTimeout(t.Context(), 50*interval+interval/2)
		defer cancel()
		slowlyWrong := func() bool { // so that all are in their first check at once
			time.Sleep(time.Millisecond)
			return false
		}
		for range 3 * maxWaiting {
			guessers.Go(func() {
				for c := NewClient(ctx, netip.MustParseAddr("192.0.2.1")); table.Check(c, "u", slowlyWrong) == nil; {
					judged.Add(1)
				}
			})
		}
		guessers.Wait()
		if got, want := judged.Load(), int64(burst+50); got != want {
			t.Errorf("%d guesses were judged, want %d", got, want)
		}
	})
}

func TestARightLoginGetsItsTurnAmongWrongOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		useUpBurst(t, &table, "192.0.2.1")
		for range 3 {
			go func() {
				for c := from(t, "192.0.2.1"); table.Check(c, "u", wrong) == nil; {
				}
			}()
		}
		synctest.Wait()
		if got, want := wait(t, &table, from(t, "192.0.2.1"), "u", right), 4*interval; got != want {
			t.Errorf("the login took %v, want %v", got, want)
		}
	})
}

func TestTheTableIsBounded(t *testing.T) {
	var table Table
	for n, address := 0, netip.MustParseAddr("10.0.0.0"); n < 2*maxAddresses; n, address = n+1, address.Next() {
		_ = table.Check(NewClient(t.Context(), address), "u", wrong)
	}
	if got := len(table.addresses); got != maxAddresses {
		t.Errorf("the table has %d addresses, want %d", got, maxAddresses)
	}
}

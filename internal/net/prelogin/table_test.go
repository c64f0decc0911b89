package prelogin

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// A socket has endless input, and discards its output.
type socket struct {
	net.Conn
	from   string
	closed atomic.Bool
}

func (s *socket) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(s.from), 1))
}
func (*socket) LocalAddr() net.Addr         { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 443} }
func (*socket) Read(p []byte) (int, error)  { return len(p), nil }
func (*socket) Write(p []byte) (int, error) { return len(p), nil }
func (s *socket) Close() error              { s.closed.Store(true); return nil }

const nat = "2001:db8::1"

func newTable(slots int64) *Table { return New(slots*budgetPerSlot, func() bool { return true }) }

// logIn reports whether a client gets through two round trips.
func logIn(t *testing.T, table *Table, from string, roundTrip time.Duration) bool {
	s := &socket{from: from}
	e := table.Enter(s)
	defer e.Leave()
	conn := e.AwaitSlot(t.Context(), s)
	for range 2 {
		_, _ = conn.Write(nil)
		time.Sleep(roundTrip)
	}
	return !s.closed.Load()
}

func TestAFleetBehindOneAddressGetsInOverSlowLinks(t *testing.T) {
	fixture.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		table, began := newTable(256), time.Now()
		var edges sync.WaitGroup
		for range 5000 {
			edges.Go(func() {
				for !logIn(t, table, nat, time.Second) {
					time.Sleep(5 * time.Second)
				}
			})
		}
		edges.Wait()
		ideal := 5000 * 2 * time.Second / time.Duration(table.slots)
		if took := time.Since(began); took > 2*ideal || len(table.sources) > 0 {
			t.Errorf("took %v, ideally %v; %d sources are left", took, ideal, len(table.sources))
		}
	})
}

func TestAnEndlessFloodYieldsToOtherAddressesAndStages(t *testing.T) {
	for name, c := range map[string]struct {
		from           string
		strangerWrites int
	}{"another address": {"192.0.2.1", 1}, "another stage": {"2001:db8::2", 0}} {
		synctest.Test(t, func(t *testing.T) {
			table := newTable(16)
			var flood sync.WaitGroup
			defer flood.Wait()
			flood.Go(func() {
				for range 2000 {
					s := &socket{from: nat}
					e := table.Enter(s)
					go func() {
						conn := e.AwaitSlot(t.Context(), s)
						for range c.strangerWrites {
							_, _ = conn.Write(nil)
						}
					}()
					time.Sleep(10 * time.Millisecond)
				}
			})
			time.Sleep(5005 * time.Millisecond)
			if !logIn(t, table, c.from, 2*grace) {
				t.Errorf("%s: the slow client was evicted", name)
			}
		})
	}
}

func TestOnlyAFewConnectionsSendMuchBeforeTheirLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTable(32)
		var entries []*Entry
		var read atomic.Int64
		for range bulkSlots + 2 {
			s := &socket{from: nat}
			e := table.Enter(s)
			entries = append(entries, e)
			go func() {
				_, _ = e.AwaitSlot(t.Context(), s).Read(make([]byte, bulkBytes))
				read.Add(1)
			}()
			synctest.Wait()
		}
		for i, step := range []func(){func() {}, entries[bulkSlots].Leave, func() { time.Sleep(bulkGrace) }} {
			step()
			synctest.Wait()
			if evicted := entries[0].conn.(*socket).closed.Load(); read.Load() != int64(bulkSlots+i) || evicted != (i == 2) {
				t.Errorf("step %d: %d have read; the oldest is evicted: %t", i, read.Load(), evicted)
			}
		}
	})
}

func TestNothingIsLimitedWithoutAuthentication(t *testing.T) {
	for _, table := range []*Table{nil, New(0, func() bool { return false })} {
		if table.Enter(&socket{from: nat}).Pending() || !logIn(t, table, nat, 0) {
			t.Error("a connection needs a login")
		}
	}
}

// A lockedSocket notes whether it was closed under its table's lock.
type lockedSocket struct {
	socket
	table  *Table
	locked bool
}

func (s *lockedSocket) Close() error {
	s.locked = !s.table.mu.TryLock()
	if !s.locked {
		s.table.mu.Unlock()
	}
	return s.socket.Close()
}

func TestAFleetOnManyAddressesLosesItsOldestConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTable(4)
		var all []*lockedSocket
		for i := range table.limit + 1 {
			s := &lockedSocket{socket: socket{from: netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}).String()}, table: table}
			all = append(all, s)
			e := table.Enter(s)
			if i < table.limit-1 { // the last two have sent nothing yet
				go e.AwaitSlot(t.Context(), s)
			}
			time.Sleep(time.Millisecond)
		}
		for i, s := range all { // the first ones have the slots
			if s.closed.Load() != (i == table.slots) || s.locked {
				t.Errorf("connection %d: closed %v, under the lock %v", i, s.closed.Load(), s.locked)
			}
		}
	})
}

func TestASlotIsGivenOnlyAfterTheLastOneHasStarted(t *testing.T) {
	table := newTable(4)
	var entries []*Entry
	for range 3 {
		e := table.Enter(&socket{from: nat})
		e.update(func() { e.moveLocked(waiting) })
		entries = append(entries, e)
	}
	first, older, newer := entries[0], entries[1], entries[2]
	for i, step := range []func(){func() {}, func() { first.update(first.startedLocked) }, newer.Leave} {
		step()
		if first.stage != firstFlight || (newer.stage == firstFlight) != (i > 0) || (older.stage == firstFlight) != (i > 1) {
			t.Errorf("step %d: the stages are %d, %d and %d", i, first.stage, older.stage, newer.stage)
		}
	}
}

func TestAConnectionOfAStoppedListenerHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTable(4)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		first := table.Enter(&socket{from: nat})
		first.update(func() { first.moveLocked(waiting) })
		table.Enter(&socket{from: nat}).AwaitSlot(ended, nil)
		first.Leave()
		if !logIn(t, table, nat, 0) {
			t.Error("the next client was closed")
		}
	})
}

func TestNoHandshakeBeginsForAClientThatIsAboutToGiveUp(t *testing.T) {
	for waited, wantSlot := range map[time.Duration]bool{maxWait: true, maxWait + time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			table, late := newTable(4), &socket{from: nat}
			slow := table.Enter(&socket{from: nat})
			slow.update(func() { slow.moveLocked(waiting) }) // a busy process does not get to run it
			go table.Enter(late).AwaitSlot(t.Context(), late)
			time.Sleep(waited)
			slow.Leave()
			if late.closed.Load() == wantSlot {
				t.Errorf("after %v, the connection is closed: %t", waited, wantSlot)
			}
		})
	}
}

func TestTheTableKnowsItsLargestClass(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	synctest.Test(t, func(t *testing.T) {
		table := newTable(4)
		var entries []*Entry
		for range 5000 {
			e := table.Enter(&socket{from: netip.AddrFrom4([4]byte{192, 0, 2, byte(random.IntN(6))}).String()})
			entries = append(entries, e)
			switch e = entries[max(len(entries)-1-random.IntN(table.limit), 0)]; {
			case random.IntN(2) == 0:
				e.Leave()
			case e.stage == connected:
				e.update(func() { e.moveLocked(waiting) })
			}
			largest := 0
			for _, s := range table.sources {
				largest = max(largest, s.byStage[connected], s.byStage[waiting])
			}
			if len(table.classes) != largest {
				t.Fatalf("the largest class has %d entries, but the sizes are counted as %v", largest, table.classes)
			}
		}
	})
}

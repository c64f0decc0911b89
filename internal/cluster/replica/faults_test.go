package replica

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

var seeds = flag.Int("seeds", 6, "number of seeds of TestRandomFaults")

// A history is what clients of a group have been told.
type history struct {
	mu       sync.Mutex
	messages []string // acknowledged
	table    int      // the last version whose save succeeded
	sent     atomic.Int64
}

// load sends messages and saves the table at a master until stop is called.
func (y *history) load(master *host) (stop func()) {
	var clients sync.WaitGroup
	var stopped atomic.Bool
	dead := master.network.dead
	client := func(pause time.Duration, call func(n int) error, record func(n int)) {
		for ; !stopped.Load(); time.Sleep(pause) {
			n := int(y.sent.Add(1))
			err := call(n)
			select {
			case <-dead: // the response would not have left the host
				return
			default:
			}
			if err == nil {
				y.mu.Lock()
				record(n)
				y.mu.Unlock()
			}
		}
	}
	for i := range 3 {
		clients.Go(func() {
			client(time.Duration(200+70*i)*time.Millisecond,
				func(n int) error { return master.send("t", strconv.Itoa(n)+strings.Repeat(" ", 700)) },
				func(n int) { y.messages = append(y.messages, strconv.Itoa(n)) })
		})
	}
	clients.Go(func() {
		client(700*time.Millisecond, func(n int) error { return master.saveTable(strconv.Itoa(n)) }, func(n int) { y.table = n })
	})
	return func() { stopped.Store(true); clients.Wait() }
}

// TestRandomFaults cuts power and links under load, and promotes whichever slave agrees to it.
func TestRandomFaults(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(*seeds) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			withGroup(t, 2+int(seed%2), 2, func(g *group, h []*host) {
				g.rng = rand.New(rand.NewPCG(seed, 7))
				g.startAll()
				master, y := h[0], new(history)
				var seen []string
				for range 6 {
					g.awaitInSync(master, others(h, master)...)
					stop := y.load(master)
					master = g.injectFault(master, &seen)
					g.heal()
					g.await("a master serves", func() bool { return master.Status().State == Serving })
					stop()
					g.awaitInSync(master, others(h, master)...)
					y.check(g, seen)
				}
			})
		})
	}
}

func others(all []*host, except *host) []*host {
	return slices.DeleteFunc(slices.Clone(all), func(h *host) bool { return h == except })
}

// injectFault does one random thing to a loaded group, and returns its master afterwards. It sets seen to
// what a consumer could read just before.
func (g *group) injectFault(master *host, seen *[]string) *host {
	pause := func() { time.Sleep(time.Duration(g.rng.IntN(5000)) * time.Millisecond) }
	slaves := others(g.hosts, master)
	g.rng.Shuffle(len(slaves), func(i, j int) { slaves[i], slaves[j] = slaves[j], slaves[i] })
	promote := func() *host {
		var next *host
		g.await("a slave is promoted", func() bool {
			i := slices.IndexFunc(slaves, func(h *host) bool { return h.Promote(g.t.Context(), false) == nil })
			if i >= 0 {
				next = slaves[i]
			}
			return i >= 0
		})
		return next
	}
	pause()
	if g.rng.IntN(2) == 0 {
		g.isolate(g.hosts[g.rng.IntN(len(g.hosts))])
		pause()
	}
	_, *seen = master.messages("t")
	switch fault := g.rng.IntN(7); fault {
	case 0:
		slaves[0].cutPower()
		if g.rng.IntN(2) == 0 {
			slaves[0].wipe()
		}
		pause()
		slaves[0].start()
	case 1:
		for _, h := range g.hosts {
			h.cutPower()
		}
		g.startAll()
	case 2, 3, 4:
		master.cutPower()
		if fault == 4 {
			master.wipe()
		}
		g.heal()
		next := promote()
		pause()
		master.start()
		return next
	case 5:
		g.heal()
		g.isolate(master)
		return promote()
	case 6:
		g.heal()
		return promote()
	}
	return master
}

func (y *history) check(g *group, seen []string) {
	g.t.Helper()
	_, log := g.hosts[0].messages("t")
	for _, h := range g.hosts {
		h.wantMessages(log)
		if version, _ := strconv.Atoi(h.table()); version < y.table || h.table() != g.hosts[0].table() {
			g.t.Fatalf("host %d has the table %q, host 0 %q; %d was saved", h.o.ID, h.table(), g.hosts[0].table(), y.table)
		}
	}
	if len(seen) > len(log) || !slices.Equal(seen, log[:len(seen)]) {
		g.t.Fatalf("a consumer saw %v, and the log is now %v", seen, log)
	}
	for _, body := range y.messages {
		if !slices.Contains(log, body) {
			g.t.Fatalf("the acknowledged message %s is lost", body)
		}
	}
}

// TestPowerCutWhileJoining cuts a replica's power at every few file operations of a truncation and of a seeding.
func TestPowerCutWhileJoining(t *testing.T) {
	fixture.Slow(t)
	for _, wiped := range []bool{false, true} {
		for at, reached := 0, true; reached; at += 17 {
			t.Run(fmt.Sprintf("wiped=%t/%d", wiped, at), func(t *testing.T) {
				reached = false
				withGroup(t, 2, 2, func(g *group, h []*host) {
					g.startAll()
					g.awaitInSync(h[0], h[1])
					sent := h[0].sendMany("a", 3)
					g.isolate(h[0])
					wantError(g.t, h[0].send("t", "uncommitted"), "deadline")
					h[0].cutPower()
					must(g.t, h[1].Promote(g.t.Context(), false))
					must(g.t, h[1].configure(func(s *Settings) { s.MinInSync = 1 }))
					h[1].awaitState(Serving)
					sent = append(sent, h[1].sendMany("b", 3)...)
					must(g.t, h[1].saveTable("new"))
					if wiped {
						h[0].wipe()
					}

					h[0].start()
					synctest.Wait()
					reached = h[0].failFrom(at)
					h[0].cutPower()
					h[0].start()
					g.awaitInSync(h[1], h[0])
					h[0].wantMessages(sent)
					if got := h[0].table(); got != "new" {
						g.t.Errorf("table %q", got)
					}
				})
			})
		}
	}
}

// failFrom heals the network and fails all of the host's file operations from the nth on. It reports
// whether there were that many within 5 s.
func (h *host) failFrom(n int) bool {
	var count atomic.Int64
	h.fs.SetHook(func(faultfs.Op) *faultfs.Fault {
		if count.Add(1) > int64(n) {
			return &faultfs.Fault{Err: errNoPower}
		}
		return nil
	})
	h.g.heal()
	time.Sleep(5 * time.Second)
	return count.Load() > int64(n)
}

package jetstream

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/natstest"
)

// lostFrom returns the offset from which a queue of orders has to be sent again, or -1.
func lostFrom(l *forward.Ledger, queue int) int64 {
	if n, _ := l.Note(forward.Source{Topic: "orders", Queue: queue}); n.LostTo > 0 {
		return n.LostFrom
	}
	return -1
}

// backUp copies the server's store. restore stops the server and puts the copy back.
func (j *jetStreamServer) backUp() (restore func()) {
	copyDir := func(to, from string) {
		j.Stop()
		if err := os.RemoveAll(to); err != nil {
			j.t.Fatal(err)
		}
		if err := os.CopyFS(to, os.DirFS(from)); err != nil {
			j.t.Fatal(err)
		}
	}
	backup := j.t.TempDir()
	copyDir(backup, j.StoreDir())
	j.Restart()
	return func() { copyDir(j.StoreDir(), backup) }
}

func (j *jetStreamServer) publishOthers(n int) {
	j.admin(func(ctx context.Context, js natsjs.JetStream) {
		for range n {
			must(js.Publish(ctx, "sluice.orders", []byte("other")))
		}
	})
}

func (j *jetStreamServer) recreate() {
	j.admin(func(ctx context.Context, js natsjs.JetStream) {
		if err := js.DeleteStream(ctx, "EDGE"); err != nil {
			j.t.Fatal(err)
		}
	})
	j.update(edgeStream())
}

func TestNATSFindsALostTail(t *testing.T) {
	fixture.Slow(t)
	for _, others := range []int{0, 5, 200} {
		for _, crash := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d sequences reused, crash %v", others, crash), func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) {
					j, store, o := startJetStream(t), new(forwardtest.NoteStore), Options{Stream: "EDGE"}
					j.update(edgeStream())
					ledger := store.Open("north")
					s, stop := startSender(t, j, o, ledger)
					forwardAll(t, s, orders(1, spooled(1000, 1005)), 10)
					forwardAll(t, s, orders(0, spooled(0, 10)), 10)
					restore := j.backUp()
					forwardAll(t, s, orders(0, spooled(10, 110)), 30)
					forwardAll(t, s, orders(2, spooled(2000, 2005)), 10)
					time.Sleep(forward.SavePositionInterval)
					stop()
					restore()
					j.Restart()
					j.publishOthers(others)

					want := []int64{10, -1, 2000}
					if crash { // queue 1 may have sent more after its note was saved
						ledger, want[1] = store.Open("north"), 1005
					}
					s, _ = startSender(t, j, o, ledger)
					if got := []int64{lostFrom(ledger, 0), lostFrom(ledger, 1), lostFrom(ledger, 2)}; !slices.Equal(got, want) {
						t.Fatalf("lost from %v, want %v", got, want)
					}
					ledger.Resend(forward.Source{Topic: "orders"}, 10)
					sendAll(t, s, spooled(10, 110))
					if got := len(j.bodies("EDGE")); got != 115+others || lostFrom(ledger, 0) != -1 {
						t.Errorf("%d messages after the repair; lost from %d", got, lostFrom(ledger, 0))
					}
				})
			})
		}
	}
}

func TestNATSFindsARecreatedStream(t *testing.T) {
	for _, idle := range []bool{true, false} {
		natstest.Bubble(t, func(t *testing.T) {
			j, ledger := startJetStream(t), new(forwardtest.NoteStore).Open("north")
			j.update(edgeStream())
			s, _ := startSender(t, j, Options{Stream: "EDGE"}, ledger)
			sendAll(t, s, spooled(5, 15))
			time.Sleep(time.Millisecond)
			j.recreate()
			if idle {
				j.publishOthers(20)
				time.Sleep(inspectionInterval + time.Second)
			} else if n, _ := forwardtest.Send(t.Context(), s, orders(0, spooled(15, 16))); n != 0 {
				t.Error("a message after the loss was accepted")
			}
			if from := lostFrom(ledger, 0); from != 5 {
				t.Errorf("idle %v: lost from %d, want 5", idle, from)
			}
		})
	}
}

func TestNATSFindsALossUnderAFormerEdgeID(t *testing.T) {
	for _, sentSince := range []int{0, 5} {
		natstest.Bubble(t, func(t *testing.T) {
			j, store, o := startJetStream(t), new(forwardtest.NoteStore), Options{Stream: "EDGE"}
			j.update(edgeStream())
			ledger := store.Open("north")
			s, stop := startSender(t, j, o, ledger)
			forwardAll(t, s, orders(0, spooled(0, 10)), 10)
			restore := j.backUp()
			forwardAll(t, s, orders(0, spooled(10, 30)), 10)
			stop()

			ledger = forward.NewLedger(forward.LedgerOptions{Edge: "south", FormerEdges: []string{"north"}, Keeper: store, Notes: ledger.Notes()})
			ledger.OnLoss(func(forward.Source) {})
			s, stop = startSender(t, j, o, ledger)
			if sendAll(t, s, spooled(30, 30+sentSince)); lostFrom(ledger, 0) != -1 {
				t.Fatal("a new id alone counts as a loss")
			}
			stop()
			restore()
			j.Restart()
			if startSender(t, j, o, ledger); lostFrom(ledger, 0) != 10 {
				t.Errorf("after %d more messages: lost from %d, want 10", sentSince, lostFrom(ledger, 0))
			}
		})
	}
}

func TestNATSFindsALostTailWithoutAPIRights(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		j, o := startSecured(t, []string{"sluice.>"}, []string{"_INBOX.>"})
		ledger := new(forwardtest.NoteStore).Open("north")
		s, _ := startSender(t, j, o, ledger)
		sendAll(t, s, spooled(0, 10))
		restore := j.backUp()
		forwardAll(t, s, orders(0, spooled(10, 30)), 10)
		restore()
		j.Restart()
		awaitConnected(t, s)
		if n, _ := forwardtest.Send(t.Context(), s, orders(0, spooled(30, 31))); n != 0 || lostFrom(ledger, 0) != 10 {
			t.Fatalf("accepted %d, lost from %d", n, lostFrom(ledger, 0))
		}
		ledger.Resend(forward.Source{Topic: "orders"}, 10)
		sendAll(t, s, spooled(10, 31))
		if got := j.bodies("EDGE"); len(got) != 31 || !reported(s, forward.CauseReordered, 10) {
			t.Errorf("stored %v; reported %+v", got, s.Stats().Ranges)
		}
	})
}

func TestNATSSeesNoLossWhereThereIsNone(t *testing.T) {
	fixture.Slow(t)
	for name, change := range map[string]func(*testing.T, *jetStreamServer, *Options) (edge string){
		"update and restart": func(_ *testing.T, j *jetStreamServer, _ *Options) string {
			config := edgeStream()
			config.MaxMsgs = 3
			j.update(config)
			j.Restart()
			return "north"
		},
		"purge": func(_ *testing.T, j *jetStreamServer, _ *Options) string {
			j.admin(func(ctx context.Context, js natsjs.JetStream) {
				if err := must(js.Stream(ctx, "EDGE")).Purge(ctx); err != nil {
					j.t.Fatal(err)
				}
			})
			j.Restart()
			return "north"
		},
		"other stream": func(_ *testing.T, j *jetStreamServer, o *Options) string {
			o.Stream, o.Subject, o.Create = "NEW", "new.{topic}", &StreamOptions{}
			return "north"
		},
		"other server": func(t *testing.T, j *jetStreamServer, o *Options) string {
			o.URL, o.Create = startJetStreamOn(t, j.Network()).URL(), &StreamOptions{}
			return "north"
		},
		"other edge id": func(*testing.T, *jetStreamServer, *Options) string { return "south" },
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				j, store, o := startJetStream(t), new(forwardtest.NoteStore), Options{Stream: "EDGE"}
				j.update(edgeStream())
				s, stop := startSender(t, j, o, store.Open("north"))
				sendAll(t, s, spooled(0, 10))
				time.Sleep(forward.SavePositionInterval + time.Second)
				stop()
				ledger := store.Open(change(t, j, &o))
				s, _ = startSender(t, j, o, ledger)
				sendAll(t, s, spooled(10, 20))
				if time.Sleep(inspectionInterval + time.Second); lostFrom(ledger, 0) != -1 {
					t.Errorf("lost from %d", lostFrom(ledger, 0))
				}
			})
		})
	}
}

// A source sends 0-20 to A, 20-30 to B, and 30-40 to A again.
func TestNATSFindsALossAfterAReturn(t *testing.T) {
	fixture.Slow(t)
	for _, c := range []struct {
		name              string
		transfer          bool
		backUp, restoreAt int64 // offsets; a restore at 30 comes before the return
		want              int64
	}{
		{"url", false, 10, 40, 10},
		{"url, only later messages", false, 20, 40, 30},
		{"url, while away", false, 10, 30, 10},
		{"url, nothing lost", false, 20, 30, -1},
		{"transfer", true, 10, 40, 10},
		{"transfer, while away", true, 10, 30, 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				a, o, all := startJetStream(t), Options{Stream: "EDGE"}, func(forward.Source) bool { return true }
				b, store := startJetStreamOn(t, a.Network()), new(forwardtest.NoteStore)
				a.update(edgeStream())
				time.Sleep(time.Second)
				b.update(edgeStream())
				ledger := store.Open("north")
				visit := func(j *jetStreamServer, from, to int64) {
					old := ledger
					if c.transfer {
						store = new(forwardtest.NoteStore)
						ledger = store.Open("north")
					}
					s, stop := startSender(t, j, o, ledger)
					defer stop()
					if c.transfer { // to a sender that is connected already
						ledger.Inherit(old, all)
						old.Retire(all)
					}
					if n, err := forwardtest.Send(t.Context(), s, orders(0, spooled(int(from), int(to)))); int64(n) != to-from && lostFrom(ledger, 0) < 0 {
						t.Fatalf("accepted %d from offset %d: %v", n, from, err)
					}
					ledger.SavePositions()
				}
				visit(a, 0, c.backUp)
				restore := a.backUp()
				if c.backUp < 20 {
					visit(a, c.backUp, 20)
				}
				visit(b, 20, 30)
				if c.restoreAt == 40 {
					visit(a, 30, 40)
				}
				restore()
				a.Restart()
				a.publishOthers(50)
				visit(a, c.restoreAt, c.restoreAt+1)
				if got := lostFrom(store.Open("north"), 0); got != c.want {
					t.Fatalf("lost from %d, want %d", got, c.want)
				}
				if c.want >= 0 {
					ledger.Resend(forward.Source{Topic: "orders"}, c.want)
					visit(a, c.want, 41)
					if got, want := len(a.bodies("EDGE")), int(c.backUp+50+41-c.want); got != want {
						t.Errorf("%d messages after the repair, want %d", got, want)
					}
				}
			})
		})
	}
}

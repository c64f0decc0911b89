package edge

import (
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	"github.com/sluicemq/sluice/upstream/jetstream"
)

func TestCrashDoesNotHideTheLossOfMessagesBeforeTheCursor(t *testing.T) {
	fixture.Slow(t)
	for _, restored := range []bool{true, false} {
		t.Run(fmt.Sprint("restored ", restored), func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				hub := natstest.Start(t, memnet.New(), &server.Options{JetStream: true})
				s, backup := &site{t: t, dir: t.TempDir()}, t.TempDir()
				var sender *jetstream.Driver
				start := func() {
					var err error
					s.spool, err = spool.Open(spool.Options{Dir: s.dir, SegmentBytes: 256 << 10, QueueFileEntries: 100, CursorInterval: time.Millisecond})
					must(t, err)
					s.edge, err = Open(Options{Dir: s.dir, Spool: s.spool, ID: "site-7"})
					must(t, err)
					sender, err = jetstream.New(jetstream.Options{URL: hub.URL(), Network: hub.Network(), Stream: "EDGE", Create: &jetstream.StreamOptions{}})
					must(t, err)
					s.edge.Attach("hub", sender)
					s.edge.Ledger("hub").OnLoss(func(forward.Source) {})
					s.crash = running(t, s.spool.Run, sender.Run)
					time.Sleep(time.Second)
				}
				forward := func(from, to int) {
					_, err := forwardtest.Send(t.Context(), sender, s.batch(from, to))
					must(t, err)
					cursor, err := s.spool.Cursor("hub", s.spool.Queue(orders.Topic, 0), 0)
					must(t, err)
					for cursor.Advance(int64(to)); cursor.Durable() < int64(to); {
						time.Sleep(time.Millisecond)
					}
				}
				copyStore := func(to, from string) {
					hub.Stop()
					must(t, os.RemoveAll(to))
					must(t, os.CopyFS(to, os.DirFS(from)))
					hub.Restart()
				}

				start()
				s.put("a b c d e f")
				forward(0, 2)
				copyStore(backup, hub.StoreDir())
				time.Sleep(3 * time.Second) // the sender connects again
				forward(2, 6)
				synctest.Wait()
				s.dir = t.TempDir()
				must(t, os.CopyFS(s.dir, os.DirFS(s.edge.o.Dir))) // all that a crash leaves
				if s.crash(); restored {
					copyStore(hub.StoreDir(), backup)
				}
				start()
				n, _ := s.edge.Ledger("hub").Note(orders)
				if restored && (n.LostFrom != 2 || n.LostTo != 6) || !restored && n.LostTo != 0 {
					t.Errorf("lost [%d, %d)", n.LostFrom, n.LostTo)
				}
			})
		})
	}
}

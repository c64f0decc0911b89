package http

import (
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestProofOutlastsARestartWithTheSameSettings(t *testing.T) {
	for name, c := range map[string]struct {
		after            Options
		queue            int
		released, proven bool
	}{
		"same": {proven: true}, "other queue": {queue: 1, proven: true}, "timeout": {after: Options{Timeout: time.Minute}, proven: true},
		"earlier release": {released: true, proven: true}, "format": {after: Options{Raw: true}}, "token": {after: Options{Token: "new"}},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			var used atomic.Bool
			s, notes := newServer(t, func(w http.ResponseWriter, _ received) {
				if used.Swap(true) {
					http.Error(w, "out of bounds", http.StatusBadRequest)
				}
			}), new(forwardtest.NoteStore)
			start := func(o Options) *Driver {
				o.URL, o.Network = "http://"+serverAddress, s.network
				d, err := New(o)
				must(t, err)
				d.UseLedger(notes.Open("edge"))
				forwardtest.Run(t, d)
				return d
			}
			d := start(Options{})
			forwardtest.SendAll(t, d, forwardtest.Spooled(0, 1))
			d.Ledger().SavePositions()
			if saved := d.Ledger().Notes(); c.released {
				saved[0].Proven = 0
				notes.KeepNotes(saved)
			}
			_, err := forwardtest.Send(t.Context(), start(c.after), forwardtest.Orders(c.queue, asRemoteWrite(forwardtest.Spooled(1, 2))))
			if (forward.Rejection(err) != nil) != c.proven {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}

func TestProxyWithoutItsServerMakesNoDeadLetter(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var down atomic.Bool
		d := newRawServer(t, func(c net.Conn) {
			if down.Swap(true) {
				_, _ = c.Read(make([]byte, 4096))
			} else {
				rawResponse(1, "HTTP/1.1 204 No Content\r\n\r\n")(c)
			}
		}).driver(Options{})
		must(t, sendOne(t, d, 0, 1))
		for range 50 {
			if err := sendOne(t, d, 1, 1); err == nil || forward.Rejection(err) != nil {
				t.Fatalf("got %v, want a transient error", err)
			}
		}
	})
}

package syslog

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

func TestBufferingIsReportedOnlyWhileLinesWait(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var mu sync.Mutex
		var reports []bool
		network, full := memnet.New(), protocol.Errorf(protocol.ServiceNotAvailable, "full")
		d, e, _ := openWithGaps(t, Options{Sockets: sockets.SetOn(network), Streams: anyPort, Buffering: func(buffering bool) {
			mu.Lock()
			defer mu.Unlock()
			reports = append(reports, buffering)
		}})
		expect := func(when string, want ...bool) {
			t.Helper()
			synctest.Sleep(3 * delayedAfter)
			mu.Lock()
			defer mu.Unlock()
			if !slices.Equal(reports, want) {
				t.Fatalf("%s: reports %v, want %v", when, reports, want)
			}
		}
		stop := run(t, d)
		sendOn(t, network, d.Addrs()[0], "stored at once")
		expect("without a wait")
		e.Fail(full)
		sendOn(t, network, d.Addrs()[0], numbered(3)...)
		expect("with a full stream", true)
		e.Fail(nil)
		expect("after the lines are stored", true, false)
		e.Fail(full)
		sendOn(t, network, d.Addrs()[0], "given up at the stop")
		stop()
		expect("after a stop", true, false, true, false)
	})
}

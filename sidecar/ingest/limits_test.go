package ingest

import (
	"net/netip"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func TestLimitIsInTheStatusAtOnceAndFor15Minutes(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		path, err := New(Options{})
		if err != nil {
			t.Fatal(err)
		}
		d := path.Door("mqtt")
		expect := func(wantStatus, wantReason string) {
			t.Helper()
			if status, reason, _ := health.Gather(path.Status()[0]).Summarize(); status != wantStatus || reason != wantReason {
				t.Errorf("%s: %s", status, reason)
			}
		}
		plug := func() Attempt {
			return Attempt{Name: "plug", Client: Client{Addr: netip.MustParseAddrPort("192.0.2.7:4000")}}
		}
		d.Record(protocol.Errorf(protocol.MessageIllegal, "malformed"), plug)
		expect("ok", "")

		d.Reached("rates", "", "messages wait")
		expect("ok", "the mqtt input has reached its limit on rates (1 so far): messages wait")

		d.Exceeded("max_packet", "", "not fed")
		d.Record(health.OverLimit("max_packet", protocol.Errorf(protocol.MessageIllegal, "too large")), plug)
		d.Record(nil, plug)
		time.Sleep(15*time.Minute - time.Second)
		expect("degraded", `the mqtt input has reached its limit on max_packet (2 so far, last for "plug 192.0.2.7"): too large`)

		time.Sleep(time.Second)
		expect("ok", "")
		d.Exceeded("max_packet", "", "not fed")
		expect("degraded", "the mqtt input has reached its limit on max_packet (1 so far): not fed")
	})
}

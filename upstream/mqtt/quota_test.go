package mqtt

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestMessagesAfterARefusedOneAreSentOnce(t *testing.T) {
	refusals := map[string]int{"00003": 2, "00005": 1}
	config := mqtttest.Config{Judge: func(m mqtttest.Message) (v mqtttest.Verdict) {
		if refusals[string(m.Payload)] > 0 {
			refusals[string(m.Payload)]--
			v.Code = 0x97
		}
		return v
	}}
	run(t, "quota", config, Options{}, func(t *testing.T, s site) {
		_, err := s.deliver(0, forwardtest.Spooled(0, 8), 2)
		if got := s.payloads(); err != nil || len(got) != 8 || !slices.Equal(got[6:], []string{"00003", "00005"}) {
			t.Errorf("got %v and the messages %v", err, got)
		}
		stats := s.Stats()
		if r := stats.Ranges; len(r) != 1 || r[0].Cause != forward.CauseReordered || r[0].From != 3 || r[0].To != 8 || stats.Resent != 0 {
			t.Errorf("got %+v, want only offsets 3 to 8 as reordered", stats)
		}
	})
	run(t, "rejection", judges("00003", mqtttest.Verdict{Code: 0x99}), Options{}, func(t *testing.T, s site) {
		_, err := s.deliver(0, forwardtest.Spooled(0, 8), 0)
		if err != nil || len(s.payloads()) != 7 || len(s.Stats().Ranges) > 0 || s.Ledger().Remembered() > 0 {
			t.Errorf("got %v, the messages %v and %+v", err, s.payloads(), s.Stats())
		}
	})
}

func TestAQuotaAsksForAPauseAndBlamesNoMessage(t *testing.T) {
	for _, v := range []mqtttest.Verdict{{Code: 0x97}, {Code: 0x97, Close: true}, {Code: 0x96, Close: true}} {
		run(t, fmt.Sprint(v), judges("", v), Options{}, func(t *testing.T, s site) {
			if rejected, err := s.deliver(0, forwardtest.Spooled(0, 8), 100); rejected != nil || forward.RetryAfter(err) != forward.BusyPause {
				t.Errorf("got %v and the rejections %v", err, rejected)
			}
		})
	}
}

package http

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// untimedPoints returns relayed writes that were all accepted in one millisecond.
func untimedPoints(n int) []message.Message {
	ms := relayedWith(n, "t v=%d", "/write?db=plant")
	for i := range ms {
		ms[i].BornTimestamp, ms[i].StoreTimestamp = 1800000000123, 1800000000123
	}
	return ms
}

func TestRelayedPointsGetTheTimeOfTheFirstSidecar(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*message.Message)
		want   string
	}{
		"as accepted":              {func(*message.Message) {}, "t v=0 1800000000123000000 t v=1 1800000000123001000"},
		"corrected":                {func(m *message.Message) { m.BornShift = -1000 }, "t v=0 1799999999123000000 t v=1 1799999999123001000"},
		"by an earlier hop":        {func(m *message.Message) { m.SetProperty(httpprops.RelayTime, "1799000000000") }, "t v=0 1799000000000000000 t v=1 1799000000000001000"},
		"unknown there":            {func(m *message.Message) { m.SetProperty(httpprops.RelayTime, "0") }, "t v=0 t v=1"},
		"in the future":            {func(m *message.Message) { m.BornTimestamp = fixture.Date.Add(time.Hour).UnixMilli() }, "t v=0 t v=1"},
		"at a core that is behind": {func(m *message.Message) { m.StoreTimestamp -= 3600_000 }, "t v=0 1800000000123000000 t v=1 1800000000123001000"},
		"in 1970":                  {func(m *message.Message) { m.BornTimestamp = 5000 }, "t v=0 t v=1"},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			s, ms := newServer(t, respondWith(http.StatusNoContent)), untimedPoints(2)
			c.change(&ms[0])
			c.change(&ms[1])
			deliver(t, s.driver(Options{}), ms)
			var words []string
			for _, r := range s.received() {
				words = append(words, strings.Fields(r.body)...)
			}
			if got := strings.Join(words, " "); got != c.want {
				t.Errorf("%s: got %q", name, got)
			}
		})
	}
}

// A contradiction is an upstream whose clock is an hour ahead.
type contradiction struct{}

func (contradiction) BornAtUpstream(m *message.Message) int64 { return m.BornTimestamp + 3600_000 }

func TestAnotherSidecarLearnsWhenAWriteWasAccepted(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newServer(t, nil)
		b := forwardtest.Orders(0, untimedPoints(1))
		b.Dates = contradiction{}
		_, err := forwardtest.Send(t.Context(), s.driver(Options{URL: inputPath}), b)
		must(t, err)
		all := s.received()
		if last := all[len(all)-1]; last.body != "t v=0" || last.URL.Query().Get("property."+httpprops.RelayTime) != "1800000000123" {
			t.Errorf("got %q at %s", last.body, last.URL)
		}
	})
}

func TestLeftoverKeepsTheTimesOfItsStoredPoints(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newServer(t, func(w http.ResponseWriter, _ received) {
			http.Error(w, `{"error":"partial write"}`, http.StatusBadRequest)
		})
		d, b := s.driver(Options{}), forwardtest.Orders(0, untimedPoints(1))
		b.KeepsContent = true
		d.Start(t.Context(), b).Wait() // it asks for the time
		rejection := forward.Rejection(d.Start(t.Context(), b).Wait().Err)
		if rejection == nil || rejection.Content == nil || string(rejection.Content.Body) != "t v=0 1800000000123000000" {
			t.Errorf("got %+v", rejection)
		}
	})
}

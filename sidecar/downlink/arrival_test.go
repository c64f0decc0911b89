package downlink

import (
	"context"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// testLink returns a link whose topic takes what refuse lets pass.
func testLink(ttl time.Duration, refuse func() error) (*link, *[]ingest.Message) {
	stored := new([]ingest.Message)
	return newLink("d", Subscription{Upstream: "core", TTL: ttl}, &Options{
		Edge: "here", Logger: slog.New(slog.DiscardHandler), Flush: func(context.Context) error { return nil },
		Put: func(_ context.Context, _ string, messages []ingest.Message) error {
			err := refuse()
			if err == nil {
				*stored = append(*stored, messages...)
			}
			return err
		},
	}, nil), stored
}

func TestTimeToLiveGoesByTheUpstreamsClockAndRunsWhileBlocked(t *testing.T) {
	for _, year := range []int{1971, 2040} { // the bubble's clock says 2000
		fixture.Bubble(t, func(t *testing.T) {
			there, opens := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC), time.Now().Add(10*time.Minute)
			l, stored := testLink(time.Hour, func() error {
				if time.Now().Before(opens) {
					return protocol.Errorf(protocol.NoPermission, "read-only")
				}
				return nil
			})
			aged := func(age time.Duration, name, value string) fetch.Message {
				return fetch.Message{Stored: there.Add(-age), Properties: map[string]string{name: value}}
			}
			err := l.Store(t.Context(), fetch.Whole, []fetch.Message{
				aged(2*time.Hour, PropertyTTL, "9h"), aged(55*time.Minute, "", ""), aged(0, PropertyTTL, "1m"),
				aged(0, message.PropertyTTL, "3000"), aged(29*time.Minute+time.Second, message.PropertyTTL, "0"),
				aged(0, PropertyTTL, "3600"), aged(-time.Hour, PropertyTTL, "junk"), aged(0, PropertyTTL, "0s"), aged(0, PropertyTTL, "-1h"),
			}, fetch.Clock{Said: there, At: time.Now()})
			if s := l.status(); err != nil || s.Expired != 8 || s.Stored != 1 || s.State != Blocked {
				t.Fatalf("%+v, %v", s, err)
			}
			if left := message.ParseProperties((*stored)[0].Encoded)[PropertyTTL]; !strings.HasPrefix(left, "20m5") {
				t.Errorf("%q is left", left)
			}
		})
	}
}

func TestCirclesEndAndPropertiesThatSteerABrokerStayBehind(t *testing.T) {
	l, stored := testLink(0, func() error { return nil })
	err := l.Store(t.Context(), fetch.Whole, []fetch.Message{
		{Properties: map[string]string{"SLUICE_EDGE": "here"}},
		{Properties: map[string]string{"SLUICE_EDGE": "there", PropertyVia: "here,there"}},
		{Properties: map[string]string{PropertyVia: "there", origin.PropertyFrom: "theirs", "shop": "7", "forged": "x\x02DELAY\x013",
			message.PropertyDelay: "3", message.PropertyTransactionPrepared: "true", message.PropertyUniqueKey: "id"}},
	}, fetch.Clock{})
	if err != nil || l.status().Looped != 2 || len(*stored) != 1 {
		t.Fatalf("%+v, %v", l.status(), err)
	}
	m, want := (*stored)[0], map[string]string{PropertyVia: "there,here", origin.PropertyFrom: "core", "shop": "7"}
	if got := message.ParseProperties(m.Encoded); !maps.Equal(got, want) || m.ID != "id" {
		t.Errorf("id %s, properties %v", m.ID, got)
	}
}

func TestEdgesNeverShareADefaultGroup(t *testing.T) {
	seen, long := map[string]bool{}, strings.Repeat("x", 200)
	for _, edge := range []string{"a.b", "a_b", "a:b", long + "1", long + "2"} {
		group := Subscription{}.withDefaults("d", edge).Group
		if err := message.ValidateGroup(group); err != nil || seen[group] {
			t.Errorf("edge %s has group %s: %v", edge, group, err)
		}
		seen[group] = true
	}
}

func TestTheTimeoutOfARequestHasItsClientsUnit(t *testing.T) {
	for key, want := range map[string]string{"0A00000130390000000012ab34cd0001": "30s", "0A000001303918B4AAC212AB34CD0001": "30ms"} {
		got := outcome.RequestTimeout(map[string]string{"UNIQ_KEY": key, "CORRELATION_ID": "1b4e28ba-2fa1-41d2-883f-0016d3cca427", "TTL": "30"})
		if got != want {
			t.Errorf("%s: %s, want %s", key, got, want)
		}
	}
}

package gateway

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/wsstream"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// offer makes a handshake with some subprotocols, and returns the cause of its rejection as an edge reads it.
func (s *site) offer(subprotocols ...string) error {
	edge := s.edge(gatewayURL)
	g := edge.gateways[0]
	socket, err := edge.Network.Dial(s.t.Context(), g.Address)
	must(s.t, err)
	defer func() { _ = socket.Close() }()
	dialer := websocket.Dialer{TLSClientConfig: g.tls, Subprotocols: subprotocols}
	_, response, err := wsstream.Upgrade(socket, dialer, g.withQuery(url.Values{targetParameter: {brokerAddr}}))
	if err != nil && response != nil {
		return explain(response)
	}
	return err
}

func TestAnEdgeWithoutDeltaBlocksIsRefusedAsTooOld(t *testing.T) {
	for _, offered := range [][]string{{"sluice.v1"}, {"sluice.v2", "sluice.v1"}} {
		fixture.Bubble(t, func(t *testing.T) {
			s := newSite(t)
			err := s.offer(offered...)
			wantError(t, err, fleet.ErrTooOld.Error())
			if reason := enroll.ReasonOf(err); reason != "" {
				t.Errorf("the edge takes the rejection for %q, want an outage", reason)
			}
			problems := s.gateway.Problems()
			if len(problems) != 1 || problems[0].Kind != edgeTooOld || !strings.Contains(problems[0].Cause, edgeIP) {
				t.Errorf("the problems are %+v, want edge-too-old for %s", problems, edgeIP)
			}
			time.Sleep(tooOldShown)
			if problems := s.gateway.Problems(); len(problems) > 0 {
				t.Errorf("the problems after the last attempt are %+v, want none", problems)
			}
		})
	}
}

func TestTheUpgradeOfAnEdgeEndsItsProblem(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		wantError(t, s.offer("sluice.v1"), fleet.ErrTooOld.Error())
		must(t, s.offer("sluice.v3", "sluice.v1"))
		if problems := s.gateway.Problems(); len(problems) > 0 {
			t.Errorf("the problems are %+v, want none", problems)
		}
	})
}

func TestOtherClientsAreNotTakenForTooOld(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		must(t, s.offer("sluice.v3", "sluice.v2", "sluice.v1")) // as 0.0.2211 does
		wantError(t, s.offer("mqtt"), "needs the WebSocket subprotocol")
		if problems := s.gateway.Problems(); len(problems) > 0 {
			t.Errorf("the problems are %+v, want none", problems)
		}
	})
}

func TestAnEdgeOffersTheFirstSubprotocolButDoesNotUseIt(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		listener, err := s.network.Listen("127.0.0.1:80")
		must(t, err)
		old := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if offered := websocket.Subprotocols(r); !slices.Contains(offered, "sluice.v1") {
				t.Errorf("the edge offers %q, want sluice.v1 too", offered)
			}
			upgrader := websocket.Upgrader{Subprotocols: []string{"sluice.v2", "sluice.v1"}}
			if ws, err := upgrader.Upgrade(w, r, nil); err == nil {
				_ = ws.Close()
			}
		})}
		go func() { _ = old.Serve(listener) }()
		defer func() { must(t, old.Close()) }()
		wantError(t, dial(t, s.edge("ws://core.example.com"), brokerAddr), "release before 0.0.2211; upgrade the core")
	})
}

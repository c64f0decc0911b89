package sidecar

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

var allRelayPaths = ingest.Settings{web.Name: {RelayPaths: []string{"/*"}}, rocketName: {RelayPaths: []string{"/*"}}}

// relayingAll applies change, which may be nil, and lists all paths for the relay.
func relayingAll(change func(*setup)) func(*setup) {
	return func(s *setup) {
		s.Ingest = allRelayPaths
		if change != nil {
			change(s)
		}
	}
}

func TestNoInputAcceptsAnUnlistedRequestInProperties(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := start(t, t.TempDir(), nil, nil)
		m := message.Message{Topic: "t", Body: []byte("x")}
		m.SetProperty(httpprops.RelayRequest, "POST /query")
		m.SetProperty(forward.PropertyEdge, "other")
		for _, p := range []*client.Producer{newProducer(t, s.sidecar.RocketMQAddr().String()), sidecarProducer(t, s)} {
			for _, batch := range [][]message.Message{{m}, {m, m}} {
				_, err := p.SendTo(deadline(t), firstQueue("t"), batch...)
				if err == nil || protocol.AsError(err).Code != protocol.NoPermission {
					t.Errorf("a send of %d: got %v, want no permission", len(batch), err)
				}
			}
		}
		for _, c := range [][3]string{
			{"?property.HTTP_RELAY_REQUEST=POST+/query", "", "x"},
			{"?property.HTTP_RELAY_REQUEST=POST+/query&split=lines", "", "x\ny"},
			{"", "application/x-ndjson", `{"body": "x", "properties": {"HTTP_RELAY_REQUEST": "POST /query"}}`},
		} {
			if status, text := s.post("/v1/topics/t/messages"+c[0], c[1], c[2]); status != http.StatusForbidden {
				t.Errorf("%q: got %d %s, want 403", c, status, text)
			}
		}
		if stored := s.sidecar.Status().Accepted; stored != 0 {
			t.Errorf("got %d stored messages, want none", stored)
		}
	})
}

func TestStoredRequestWaitsUntilTheNextSidecarListsItsPath(t *testing.T) {
	for name, upstreamTo := range map[string]func(hub *instance) map[string]forward.Sender{
		"http": func(hub *instance) map[string]forward.Sender {
			return httpUpstream(hub.http + "/v1/topics/{topic}/messages")
		},
		"rocketmq": func(hub *instance) map[string]forward.Sender {
			o := rocketmq.Options{NameServers: []string{hub.sidecar.RocketMQAddr().String()}, Network: network}
			return map[string]forward.Sender{"up": sure(rocketmq.New(o))}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				server := startWebhook(t)
				hub := start(t, t.TempDir(), httpUpstream(server.url), nil)
				edge := start(t, t.TempDir(), upstreamTo(hub), slowRetries(relayingAll(func(s *setup) { s.EdgeID = "edge" })))
				edge.relay("/edge", "", "first")
				edge.relay("/edge", "", "second")
				edge.sidecar.ingest.Apply(nil)
				time.Sleep(time.Minute)
				server.want(t, "edge", nil)
				var problems string
				for _, input := range hub.sidecar.ingest.Status() {
					problems += fmt.Sprint(input.Problems())
				}
				if !strings.Contains(problems, `POST "/edge"`) || strings.Contains(problems, "producer-rejected") {
					t.Errorf("got the problems %s, want only the unlisted path", problems)
				}

				hub.sidecar.ingest.Apply(allRelayPaths)
				time.Sleep(time.Minute)
				server.want(t, "edge", []string{"first", "second"})
			})
		})
	}
}

package relay

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
)

// A hop returns the upstream that leads to sidecar n, and the settings which that sidecar needs.
type hop func(s *site, n int) (upstream string, settings []string)

func direct(format string) hop {
	return func(_ *site, n int) (string, []string) { return fmt.Sprintf(format, n), nil }
}

func (s *site) jetStream() (upstream string, js jetstream.JetStream) {
	nats := natstest.Start(s.t, s.network, &server.Options{JetStream: true})
	js, err := jetstream.New(nats.Connect())
	fixture.Must(s.t, err)
	_, err = js.CreateStream(s.t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"S.*"}})
	fixture.Must(s.t, err)
	return fmt.Sprintf("{kind: nats, url: %q, stream: S}", nats.URL()), js
}

var hops = map[string]hop{
	"rocketmq": direct(`{kind: rocketmq, namesrv: ["127.0.0.1:%d001"]}`),
	"http":     direct(`{kind: http, url: "http://127.0.0.1:%d002/v1/topics/{topic}/messages"}`),
	"mqtt":     direct(`{kind: mqtt, url: "mqtt://127.0.0.1:%d003"}`),
	"core": func(s *site, n int) (string, []string) {
		names := fmt.Sprintf("127.0.0.1:%d876", n)
		s.start("roles=namesrv,broker", "namesrv.listen="+names, "broker.namesrv="+names, fmt.Sprintf("broker.listen=127.0.0.1:%d911", n))
		up := fmt.Sprintf("{kind: rocketmq, namesrv: [%q]}", names)
		return up, []string{"sidecar.upstreams.in=" + up, "sidecar.downlinks.d={upstream: in, from: t}"}
	},
	"jetstream": func(s *site, _ int) (string, []string) {
		up, _ := s.jetStream()
		return up, []string{"sidecar.upstreams.in=" + up, "sidecar.downlinks.d={upstream: in, from: S.t, to: t}"}
	},
}

func TestOriginPassesTwoRelays(t *testing.T) {
	fixture.Slow(t)
	for name, hop := range hops {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				s := newSite(t, "edge-1.t", "edge-2.t", "edge-3.t")
				toThird, third := hop(s, 3)
				toSecond, second := hop(s, 2)
				s.sidecar(3, s.toKafka(), append(third, "sidecar.upstreams.out.topic={origin}.{topic}",
					`sidecar.routes=[{topics: [t], upstream: out, set: ["site={origin}"]}]`)...)
				s.sidecar(2, toThird, second...)
				s.sidecar(1, toSecond)
				for i, want := range []string{"edge-1", "edge-2", ""} { // a direct message needs no property
					post(t, s.network, httpInput(i+1), "t", `{"body": "reading", "properties": {"SLUICE_ORIGIN": "mine", `+
						`"HTTP_CONTENT_TYPE": "a/b", "HTTP_CONTENT_ENCODING": "snappy", "HTTP_RELAY_REQUEST": "POST /write?db=1", "HTTP_RELAY_HEADERS": "A=b"}}`)
					edge := fmt.Sprint("edge-", i+1)
					r := s.want(edge+".t", "reading")[0]
					if header(r, origin.Property) != want || header(r, "SLUICE_EDGE") != "edge-3" || header(r, "site") != edge {
						t.Errorf("the headers are %s, want the origin %q", r.Headers, want)
					}
					for _, name := range []string{httpprops.ContentType, httpprops.ContentEncoding, httpprops.RelayRequest, httpprops.RelayHeaders} {
						if header(r, name) == "" {
							t.Errorf("the headers %s lack %s", r.Headers, name)
						}
					}
				}
			})
		})
	}
}

func TestJetStreamKeepsEqualMessagesOfTwoOrigins(t *testing.T) {
	fixture.Slow(t)
	natstest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		toJetStream, js := s.jetStream()
		toRelay, settings := hops["core"](s, 3)
		s.sidecar(3, toJetStream, settings...)
		for n := 1; n <= 2; n++ {
			s.sidecar(n, toRelay)
			post(t, s.network, httpInput(n), "t", `{"id": "1", "body": "on"}`)
		}
		stream, err := js.Stream(t.Context(), "S")
		fixture.Must(t, err)
		fixture.Eventually(t, func() error {
			_, err := stream.GetMsg(t.Context(), 2)
			return err
		})
	})
}

package sidecar

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/forward"
	httpdriver "github.com/sluicemq/sluice/upstream/http"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A webhook records the bodies that it has accepted by their path, which is the name of an edge.
type webhook struct {
	url     string
	limited atomic.Int32 // requests

	mu     sync.Mutex
	bodies map[string][]string
}

// startWebhook starts a server that takes 200 ms for a request. It takes 8 s for the edge "slow", and fails for "refused" and "limited".
func startWebhook(t *testing.T) *webhook {
	listener := sure(network.Listen("127.0.0.1:0"))
	h := &webhook{url: "http://" + listener.Addr().String(), bodies: map[string][]string{}}
	server := &http.Server{Handler: h}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Shutdown(context.Background()) })
	return h
}

func (h *webhook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	edge := r.URL.Path[1:]
	switch edge {
	case "refused":
		w.WriteHeader(http.StatusInternalServerError)
		return
	case "limited":
		h.limited.Add(1)
		w.Header().Set("Retry-After", "8")
		w.WriteHeader(http.StatusTooManyRequests)
		return
	case "slow":
		time.Sleep(8 * time.Second)
	default:
		time.Sleep(200 * time.Millisecond)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.bodies[edge] = append(h.bodies[edge], strings.TrimSpace(string(body)))
}

func (h *webhook) of(edge string) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.bodies[edge])
}

func (h *webhook) want(t *testing.T, edge string, want []string) {
	t.Helper()
	got := h.of(edge)
	if !slices.Equal(got, want) {
		t.Fatalf("the server has %q of %s, want %q", got, edge, want)
	}
}

func httpUpstream(url string) map[string]forward.Sender {
	return map[string]forward.Sender{"up": sure(httpdriver.New(httpdriver.Options{URL: url, Network: network}))}
}

// sidecarProducer returns a producer that the hub takes for another sidecar.
func sidecarProducer(t *testing.T, hub *instance) *client.Producer {
	return sure(client.NewProducer(newClient(t, hub.sidecar.RocketMQAddr().String()), client.ProducerOptions{Group: "SLUICE_SIDECAR"}))
}

func relayedBy(edge string, bodies ...string) (all []message.Message) {
	for _, body := range bodies {
		m := message.Message{Topic: "hooks", Body: []byte(body)}
		m.SetProperty(message.PropertyShardingKey, "relay")
		m.SetProperty(httpprops.RelayRequest, "POST /"+edge)
		m.SetProperty(forward.PropertyEdge, edge)
		all = append(all, m)
	}
	return all
}

func withHookPolicy(p streams.Policy) func(*setup) {
	p.Name, p.Topics = "hooks", []string{"hooks"}
	return func(s *setup) { s.Streams.Policies = []streams.Policy{p} }
}

func TestEdgesDoNotWaitForEachOther(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		server := startWebhook(t)
		p := sidecarProducer(t, start(t, t.TempDir(), httpUpstream(server.url), relayingAll(nil)))
		send := func(edge string, bodies ...string) {
			sure(p.SendTo(deadline(t), firstQueue("hooks"), relayedBy(edge, bodies...)...))
		}
		large := strings.Repeat(" ", 20<<10) // more than a new window
		send("backlog", numbered("old", 500)...)
		send("refused", "a", "b")
		send("limited", "a", "b")
		time.Sleep(5 * time.Second)
		send("slow", large, large, large)
		bodies := numbered("live", 4)
		for i, body := range bodies {
			for _, edge := range numbered("edge", 50) {
				send(edge, body+large)
			}
			time.Sleep(300 * time.Millisecond)
			for _, edge := range numbered("edge", 50) {
				server.want(t, edge, bodies[:i+1])
			}
			time.Sleep(3 * time.Second)
		}
		if n := server.limited.Load(); n != 3 {
			t.Errorf("the edge with a quota has made %d requests in 18 s", n)
		}
	})
}

func TestEdgesAtTheHTTPInputDoNotWaitForEachOther(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		server := startWebhook(t)
		hub := start(t, t.TempDir(), httpUpstream(server.url), relayingAll(nil))
		edges, bodies := numbered("edge", 5), numbered("live", 10)
		for _, id := range edges {
			edge := start(t, t.TempDir(), httpUpstream(hub.http+"/v1/topics/{topic}/messages"), relayingAll(func(s *setup) { s.EdgeID = id }))
			for _, body := range bodies {
				edge.post("/v1/topics/hooks/relay/"+id, "", body)
			}
		}
		time.Sleep(3 * time.Second)
		for _, id := range edges {
			server.want(t, id, bodies)
		}
	})
}

func TestEdgeStaysInOrderWhenItGetsAndLosesItsQueue(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		dir, server, bodies := t.TempDir(), startWebhook(t), numbered("n", 40)
		for i, key := range []string{"device", "", "", "device"} {
			hub := start(t, dir, httpUpstream(server.url), relayingAll(withHookPolicy(streams.Policy{OrderingKey: key})))
			sure(sidecarProducer(t, hub).SendTo(deadline(t), firstQueue("hooks"), relayedBy("a", bodies[10*i:][:10]...)...))
			time.Sleep(500 * time.Millisecond)
			hub.stop()
		}
		hub := start(t, dir, httpUpstream(server.url), relayingAll(nil))
		time.Sleep(10 * time.Second)
		server.want(t, "a", bodies)
		own := hub.spool.Queue("hooks", 4).Max()
		if own != 20 {
			t.Errorf("the edge's queue has had %d requests, want 20", own)
		}
	})
}

func TestSenderOfMovedRequestsSeesTheOffsetsOfItsQueue(t *testing.T) {
	bubble(t, func(t *testing.T) {
		server := startWebhook(t)
		hub := start(t, t.TempDir(), httpUpstream(server.url), relayingAll(withHookPolicy(streams.Policy{Ack: protocol.LevelUpstream})))
		p, plain := sidecarProducer(t, hub), []message.Message{{Topic: "hooks", Body: []byte("plain")}}
		var sent int64
		for _, batch := range [][]message.Message{
			relayedBy("a", "1", "2"), relayedBy("b", "1"), slices.Concat(relayedBy("a", "3"), plain, relayedBy("b", "2", "3")),
		} {
			r := sure(p.SendTo(deadline(t), firstQueue("hooks"), batch...))
			if r.Queue.QueueID != 0 || r.QueueOffset != sent || r.Status != client.SendOK {
				t.Errorf("after %d messages, the response is %+v", sent, r)
			}
			sent += int64(len(batch))
		}
		server.want(t, "b", []string{"1", "2", "3"})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var consumed int64
		_ = hub.sidecar.ingest.Follow(ctx, "hooks", nil, ingest.Follower{Deliver: func(batch []message.Message) error {
			consumed += int64(len(batch))
			return nil
		}})
		end, forwarded := hub.spool.Queue("hooks", 0).Max(), hub.sidecar.Status().Upstreams[0].Forwarded
		if end != sent || consumed != sent || forwarded != sent {
			t.Errorf("the queue ends at %d, with %d consumed and %d forwarded; want %d each", end, consumed, forwarded, sent)
		}
	})
}

func TestStatusAdvisesOrderNoneForRequestsThatFallBehind(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		hub := start(t, t.TempDir(), httpUpstream(startWebhook(t).url), relayingAll(nil))
		p := sidecarProducer(t, hub)
		time.Sleep(time.Second / 2) // or a sample would coincide with a send
		for range 22 {
			sure(p.SendTo(deadline(t), firstQueue("hooks"), relayedBy("a", numbered("n", 40)...)...))
			time.Sleep(5 * time.Second)
		}
		r := hub.sidecar.Status()
		text := fmt.Sprintf("%s %#v", r.Status, r.Health)
		for _, part := range []string{"degraded", "backlog-growing", "8.0 messages a second come in and 5.0 go out", "order: none"} {
			if !strings.Contains(text, part) {
				t.Errorf("the status lacks %q: %s", part, text)
			}
		}
	})
}

package node_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/web"
)

// A workshop is the workers of the group g, and the bodies that they have handled.
type workshop struct {
	client  *http.Client
	mu      sync.Mutex
	handled map[string]bool
}

// post returns the messages in a response, and whether the request has succeeded.
func (w *workshop) post(ctx context.Context, url, body string) (_ []web.Event, ok bool) {
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	resp, err := w.client.Do(req)
	if err != nil {
		return nil, false
	}
	defer func() { _ = resp.Body.Close() }()
	var got struct{ Messages []web.Event }
	_ = json.NewDecoder(resp.Body).Decode(&got) // other responses have none
	return got.Messages, resp.StatusCode < http.StatusMultipleChoices
}

// work receives at one host until ctx ends. It is as if killed during the first attempt at a body that ends with 7.
func (w *workshop) work(ctx context.Context, host string) {
	group := "http://" + host + "/v1/topics/jobs/groups/g"
	for wake.Sleep(ctx, time.Millisecond) {
		messages, _ := w.post(ctx, group+"/receive?max=4&invisible=1s", "")
		for _, m := range messages {
			switch {
			case *m.Body == "poison":
				w.post(ctx, group+"/return/"+m.Handle+"?delay=0s", "")
			case m.Attempt > 1 || !strings.HasSuffix(*m.Body, "7"):
				w.mu.Lock()
				w.handled[*m.Body] = true
				w.mu.Unlock()
				w.post(ctx, group+"/ack/"+m.Handle, "")
			}
		}
	}
}

func TestHTTPWorkersShareAGroupThroughKillsAndAFailOver(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	other := nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker", "broker.name=broker-b", "broker.listen=127.0.0.1:10921", "http.listen=127.0.0.1:0")
	p := newPair(t, network, "broker", "http.listen=127.0.0.1:0").start()
	sdk, config := connect(t, client.Options{Network: network}), protocol.NewSubscriptionGroupConfig("g")
	config.RetryMaxTimes = 8
	for _, master := range []string{other.Broker().Advertised(), p.master.Broker().Advertised()} {
		must(t, admin.CreateGroup(t.Context(), sdk, master, config))
		must(t, admin.CreateTopic(t.Context(), sdk, master, protocol.TopicConfig{TopicName: "jobs", ReadQueueNums: 2, WriteQueueNums: 2, Perm: protocol.PermRead | protocol.PermWrite}))
	}
	w := &workshop{client: &http.Client{Transport: &http.Transport{DialContext: network.DialContext, DisableKeepAlives: true}}, handled: map[string]bool{}}
	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for _, host := range []string{other.Addr(node.BrokerHTTP), p.master.Addr(node.BrokerHTTP), p.slave.Addr(node.BrokerHTTP)} {
		workers.Go(func() { w.work(ctx, host) })
	}
	topics := "http://" + other.Addr(node.BrokerHTTP) + "/v1/topics/"
	send := func(body string) {
		eventually(t, func() error {
			if _, ok := w.post(ctx, topics+"jobs/messages?ordering_key="+body, body); !ok {
				return fmt.Errorf("cannot send %s", body)
			}
			return nil
		})
	}
	const count = 200
	for i := range count {
		send(fmt.Sprint(i))
		if i == count/2 {
			send("poison")
			p.switchRoles(switches["promotion while the master is down"])
		}
	}
	var dead []web.Event
	eventually(t, func() error {
		found, _ := w.post(ctx, topics+"%25DLQ%25g/groups/inspector/receive?max=32&wait=0s", "")
		dead = append(dead, found...)
		w.mu.Lock()
		defer w.mu.Unlock()
		if len(w.handled) < count || len(dead) == 0 {
			return fmt.Errorf("%d of %d messages are handled, and %d are dead letters", len(w.handled), count, len(dead))
		}
		return nil
	})
	for _, m := range dead {
		if *m.Body != "poison" {
			t.Errorf("%s is a dead letter", *m.Body)
		}
	}
}

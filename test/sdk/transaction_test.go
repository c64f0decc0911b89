package sdk_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol/message"
)

// A sendSite is a real name server and a real broker that can restart. Its clients use a namespace.
type sendSite struct {
	t       *testing.T
	network *memnet.Network
	dir     string
	broker  *nodetest.Node
	reader  *client.Client
}

func newSendSite(t *testing.T) *sendSite {
	s := &sendSite{t: t, network: memnet.New(), dir: t.TempDir()}
	nodetest.Start(t, s.network, t.TempDir(), "roles=namesrv")
	s.startBroker()
	s.reader = s.connect("reader")
	return s
}

func (s *sendSite) startBroker() {
	s.broker = nodetest.Start(s.t, s.network, s.dir, "roles=broker", "broker.namesrv=[127.0.0.1:9876]", "broker.store.index=true",
		"broker.transactions.timeout=1s", "broker.transactions.check_interval=1s", "broker.transactions.max_checks=10")
	synctest.Wait()
}

func (s *sendSite) connect(name string) *client.Client {
	c, err := client.Connect(s.t.Context(), client.Options{
		NameServers: []string{"127.0.0.1:9876"}, Network: s.network, InstanceName: name, Namespace: "shop",
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		if err := c.Close(); err != nil {
			s.t.Error(err)
		}
	})
	return c
}

// producer returns a producer on a client of its own. The topics that it creates have one queue.
func (s *sendSite) producer(name string, checker client.TransactionChecker) *client.Producer {
	return producer(s.t, s.connect(name), client.ProducerOptions{DefaultQueues: 1, Checker: checker})
}

// visible returns the messages of "orders" that consumers can see a second from now.
func (s *sendSite) visible() []*message.Message {
	s.t.Helper()
	time.Sleep(time.Second)
	route, err := s.reader.RefreshRoute(s.t.Context(), "orders")
	if err != nil {
		s.t.Fatal(err)
	}
	pulled, err := s.reader.Pull(s.t.Context(), client.PullRequest{Group: "readers", Queue: route.Read[0]})
	if err != nil {
		s.t.Fatal(err)
	}
	return pulled.Messages
}

func (s *sendSite) expectIDs(want ...string) {
	s.t.Helper()
	var got []string
	for _, m := range s.visible() {
		got = append(got, m.ID())
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("visible ids %v, want %v", got, want)
	}
}

func decided(state client.TransactionState) client.CheckFunc {
	return func(context.Context, *client.Message) client.TransactionState { return state }
}

func mustTransact(t *testing.T, p *client.Producer, body string, execute client.CheckFunc) client.TransactionResult {
	t.Helper()
	r, err := p.SendTransaction(t.Context(), textMessage("orders", body), execute)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestTransactionIsVisibleOnlyAfterCommit(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		site := newSendSite(t)
		p := site.producer("sender", client.CheckFunc(func(_ context.Context, m *client.Message) client.TransactionState {
			t.Errorf("check of %q, which is decided or still executing", m.Body)
			return client.Rollback
		}))
		rolledBack := mustTransact(t, p, "no", decided(client.Rollback))
		var id string
		ctx, cancel := context.WithCancel(t.Context())
		committed, err := p.SendTransaction(ctx, textMessage("orders", "yes"), func(_ context.Context, m *client.Message) client.TransactionState {
			id = m.ID()
			// The commit falls between two check-backs. One that was sent at the same instant could arrive after it.
			time.Sleep(3500 * time.Millisecond)
			site.expectIDs()
			cancel()
			return client.Commit
		})
		if err := errors.Join(err, committed.EndErr, rolledBack.EndErr); err != nil || committed.State != client.Commit ||
			rolledBack.State != client.Rollback || committed.MessageID != id || committed.Queue.Topic != "orders" {
			t.Errorf("results %+v and %+v: %v", committed, rolledBack, err)
		}
		time.Sleep(10 * time.Second)
		site.expectIDs(id)
	})
}

func TestCheckBackSettlesPanics(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		site, body := newSendSite(t), strings.Repeat("compressed", 1000)
		var checks atomic.Int32
		p := site.producer("sender", client.CheckFunc(func(_ context.Context, m *client.Message) client.TransactionState {
			if m.Topic != "orders" || string(m.Body) != body {
				t.Errorf("check of topic %s, body %.20q", m.Topic, m.Body)
			}
			if checks.Add(1) == 1 {
				panic("checker")
			}
			return client.Commit
		}))
		r := mustTransact(t, p, body, func(context.Context, *client.Message) client.TransactionState { panic("executor") })
		if r.State != client.Unknown || r.EndErr == nil {
			t.Errorf("result %+v", r)
		}
		time.Sleep(5 * time.Second)
		site.expectIDs(r.MessageID)
	})
}

func TestIdleProducerAnswersCheckBacksAfterABrokerRestart(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		site := newSendSite(t)
		sender := site.producer("sender", decided(client.Unknown))
		r := mustTransact(t, sender, "x", decided(client.Unknown))
		sender.Close(t.Context())
		site.producer("idle", decided(client.Commit))
		synctest.Wait()
		site.broker.Stop()
		time.Sleep(3 * time.Second)
		site.startBroker()
		time.Sleep(6 * time.Second) // well before the next periodic heartbeat
		site.expectIDs(r.MessageID)
	})
}

func TestProducerWithoutCheckerLeavesCheckBacksToOthers(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		site := newSendSite(t)
		plain := site.producer("plain", nil)
		var ids []string
		send := func() {
			r, err := plain.Send(t.Context(), textMessage("orders", "plain"))
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, r.MessageID)
		}
		send()
		var checks atomic.Int32
		p := site.producer("checker", client.CheckFunc(func(context.Context, *client.Message) client.TransactionState {
			if checks.Add(1) < 9 { // of the broker's 10
				return client.Unknown
			}
			return client.Commit
		}))
		time.Sleep(55 * time.Second) // a periodic heartbeat has passed, and the next falls among the check-backs
		ids = append(ids, mustTransact(t, p, "x", decided(client.Unknown)).MessageID)
		time.Sleep(30 * time.Second)
		send()
		site.expectIDs(ids...)
	})
}

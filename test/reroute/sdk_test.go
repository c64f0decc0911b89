package reroute

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sockets"
)

// senders are the ways to store one message and wait for the result.
var senders = map[string]func(context.Context, *client.Producer, *client.Message) error{
	"Send": func(ctx context.Context, p *client.Producer, m *client.Message) error {
		_, err := p.Send(ctx, m)
		return err
	},
	"SendAll": func(ctx context.Context, p *client.Producer, m *client.Message) error {
		_, err := p.SendAll(ctx, m, m)
		return err
	},
	"SendAsync": func(ctx context.Context, p *client.Producer, m *client.Message) error {
		if err := p.SendAsync(ctx, m, nil); err != nil {
			return err
		}
		return p.Flush(ctx)
	},
	"SendTransaction": func(ctx context.Context, p *client.Producer, m *client.Message) error {
		r, err := p.SendTransaction(ctx, m, func(context.Context, *client.Message) client.TransactionState { return client.Commit })
		return errors.Join(err, r.EndErr)
	},
}

var rollsBack = client.CheckFunc(func(context.Context, *client.Message) client.TransactionState { return client.Rollback })

// Each sender begins once while the broker has no master, with a known topic and with one that does not exist yet.
func TestSendsDuringAFailOverSucceed(t *testing.T) {
	fixture.Slow(t)
	eachFailOver(t, func(t *testing.T, c *cluster, f fault) {
		c.send("creates the topic")
		results := map[string]chan error{}
		for name, send := range senders {
			for _, to := range []string{topic, "new-" + name} {
				p := c.producer(client.ProducerOptions{Checker: rollsBack})
				_, err := p.Route(t.Context(), "another-new-topic")
				must(t, errors.Join(err, send(t.Context(), p, client.NewMessage(topic, []byte("before")))))
				done := make(chan error, 1)
				results[name+" to "+to] = done
				time.AfterFunc(5100*time.Millisecond, func() {
					done <- send(t.Context(), p, client.NewMessage(to, []byte("during"), client.WithOrderingKey("k")))
				})
			}
		}
		time.Sleep(5 * time.Second)
		promoted := c.failOver(f)
		for name, done := range results {
			if err := within(t, promoted, name, done); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// Both ports of an edge pair are closed during a fail-over, so no response has told these clients that it is a pair.
func TestAFirstSendDuringAFailOverSucceeds(t *testing.T) {
	fixture.Slow(t)
	eachFailOver(t, func(t *testing.T, c *cluster, f fault) {
		c.send("creates the topic")
		results := map[string]chan error{}
		for name, send := range senders {
			p, done := c.unusedProducer(c.names), make(chan error, 1)
			results[name] = done
			time.AfterFunc(100*time.Millisecond, func() { done <- send(t.Context(), p, client.NewMessage(topic, []byte("first"))) })
		}
		c.failOver(f)
		for name, done := range results {
			if err := <-done; err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestAFirstSendToASingleClosedPortFailsAtOnce(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := newEdgePair(t)
		began := time.Now()
		_, err := c.unusedProducer(c.names[1:]).Send(t.Context(), client.NewMessage(topic, []byte("first")))
		if !errors.Is(err, client.ErrNotSent) || time.Since(began) > 0 {
			t.Fatalf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestAnIdleProducerFollows(t *testing.T) {
	fixture.Slow(t)
	eachFailOver(t, func(t *testing.T, c *cluster, f fault) {
		p := c.producer(client.ProducerOptions{})
		for range 2 {
			must(t, senders["Send"](t.Context(), p, client.NewMessage(topic, []byte("before"))))
			time.Sleep(time.Second)
		}
		promoted, done := c.failOver(f), make(chan error, 1)
		go func() { done <- senders["Send"](t.Context(), p, client.NewMessage(topic, []byte("after"))) }()
		must(t, within(t, promoted, "Send", done))
	})
}

// A slave accepts and closes the connections to a socket that it has inherited.
func TestSendOutlastsAPortThatClosesConnections(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := newEdgePair(t)
		p, done := c.producer(client.ProducerOptions{}), make(chan error, 1)
		must(t, senders["Send"](t.Context(), p, client.NewMessage(topic, []byte("before"))))
		c.stopMaster()
		l, err := c.net.Listen(c.names[0])
		must(t, err)
		background(t, func(ctx context.Context) error {
			sockets.Serve(ctx, l, func(conn net.Conn) {
				_, _ = conn.Read(make([]byte, 1)) // so that the request counts as sent
				_ = conn.Close()
			})
			return nil
		})
		go func() { done <- senders["Send"](t.Context(), p, client.NewMessage(topic, []byte("during"))) }()
		time.Sleep(900 * time.Millisecond)
		c.promote(1)
		must(t, within(t, time.Now(), "Send", done))
	})
}

func TestATransactionEndsAtTheNewMaster(t *testing.T) {
	fixture.Slow(t)
	eachFailOver(t, func(t *testing.T, c *cluster, f fault) {
		c.send("creates the topic")
		p, done := c.producer(client.ProducerOptions{Checker: rollsBack}), make(chan error, 1)
		go func() {
			r, err := p.SendTransaction(t.Context(), client.NewMessage(topic, []byte("half")), func(context.Context, *client.Message) client.TransactionState {
				time.Sleep(1100 * time.Millisecond)
				return client.Commit
			})
			done <- errors.Join(err, r.EndErr)
		}()
		time.Sleep(time.Second)
		must(t, within(t, c.failOver(f), "the commit", done))
	})
}

// consume starts each kind of consumer in a group of its own, and returns the bodies that they get.
func (c *cluster) consume() map[string]chan string {
	t, subscriptions := c.t, []client.Subscription{{Topic: topic}}
	got := map[string]chan string{"push": nil, "orderly": nil, "pull": nil, "pop": nil}
	for name := range got {
		got[name] = make(chan string, 100)
	}
	for _, name := range []string{"push", "orderly"} {
		o := client.ConsumerOptions{Group: name, Subscriptions: subscriptions, Orderly: name == "orderly"}
		_, err := c.connect().Consume(t.Context(), o, func(_ context.Context, m *client.Message) error {
			got[name] <- string(m.Body)
			return nil
		})
		must(t, err)
	}
	pull, err := c.connect().NewPullConsumer(t.Context(), client.ConsumerOptions{Group: "pull", Subscriptions: subscriptions})
	must(t, err)
	background(t, func(ctx context.Context) error {
		for record, err := range pull.Records(ctx) {
			if err != nil {
				return err
			}
			got["pull"] <- string(record.Body)
		}
		return nil
	})
	pop, err := c.connect().NewPopConsumer(t.Context(), client.PopOptions{Group: "pop", Subscriptions: subscriptions})
	must(t, err)
	background(t, func(ctx context.Context) error {
		for {
			ms, err := pop.Receive(ctx)
			if err = errors.Join(err, pop.Ack(ctx, ms...)); err != nil {
				return err
			}
			for _, m := range ms {
				got["pop"] <- string(m.Body)
			}
		}
	})
	return got
}

func TestWaitingConsumersFollow(t *testing.T) {
	fixture.Slow(t)
	eachFailOver(t, func(t *testing.T, c *cluster, f fault) {
		c.send("creates the topic")
		got := c.consume()
		expect := func(since time.Time, want string) {
			c.send(want)
			for name, bodies := range got {
				if body := within(t, since, name+" gets "+want, bodies); body != want {
					t.Errorf("%s got %q, want %q", name, body, want)
				}
			}
		}
		expect(time.Now(), "before")
		time.Sleep(7 * time.Second)
		expect(c.failOver(f), "after")

		c.reboot(0)
		time.Sleep(7 * time.Second)
		faults[2].apply(c)
		c.promote(0)
		expect(time.Now(), "back")
	})
}

func TestAnAcknowledgementWaitsForTheNewMaster(t *testing.T) {
	fixture.Slow(t)
	eachFailOver(t, func(t *testing.T, c *cluster, f fault) {
		c.send("popped")
		o := client.PopOptions{Group: "pop", Subscriptions: []client.Subscription{{Topic: topic}}, FromWhere: client.FromFirst}
		pop, err := c.connect().NewPopConsumer(t.Context(), o)
		must(t, err)
		ms, err := pop.Receive(t.Context())
		must(t, err)
		done := make(chan error, 1)
		time.AfterFunc(2100*time.Millisecond, func() { done <- pop.Ack(t.Context(), ms...) })
		time.Sleep(2 * time.Second)
		must(t, within(t, c.failOver(f), "Ack", done))
	})
}

// The old master and the name server beside it are cut off from the other servers, but not from the client.
func TestAStaleNameServerDoesNotLeadBack(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := newCore(t)
		c.send("creates the topic")
		early := c.connect()
		_, err := early.Route(t.Context(), topic)
		must(t, err)
		synctest.Wait()
		all := c.names
		c.names = all[1:]
		c.startBroker("broker-a", t.TempDir(), 1, 10910, 2)
		c.names = all
		late := c.connect()
		_, err = late.Route(t.Context(), client.DefaultTopic)
		must(t, err)
		for range 4 {
			time.Sleep(bound)
			for _, cl := range []*client.Client{early, late} {
				route, err := cl.Route(t.Context(), client.DefaultTopic)
				must(t, err)
				if master, _ := route.Master("broker-a"); master != address(1, 10910) {
					t.Fatalf("the master is %s", master)
				}
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestAKeyKeepsItsQueueWhileAnotherBrokerIsWritable(t *testing.T) {
	fixture.Slow(t)
	eachFault(t, newCore, func(t *testing.T, c *cluster, f fault) {
		c.startBroker("broker-b", t.TempDir(), 2, 10920, 1)
		p, queues := c.producer(client.ProducerOptions{}), map[string]client.Queue{}
		sendKeys := func() error {
			for i := range 16 {
				key := fmt.Sprint("key-", i)
				r, err := p.Send(t.Context(), client.NewMessage(topic, []byte("x"), client.WithOrderingKey(key)))
				if before, known := queues[key]; err != nil || known && before != r.Queue {
					return fmt.Errorf("%s went to %v and then to %v: %w", key, before, r.Queue, err)
				}
				queues[key] = r.Queue
			}
			return nil
		}
		c.createTopic(address(0, 10910), address(2, 10920))
		must(t, sendKeys())
		done := make(chan error, 1)
		time.AfterFunc(1100*time.Millisecond, func() { done <- sendKeys() })
		time.Sleep(time.Second)
		must(t, within(t, c.failOver(f), "all keys", done))
	})
}

func TestAHealthyClusterIsNotPolled(t *testing.T) {
	fixture.Slow(t)
	for name, start := range map[string]func(*testing.T) *cluster{"core": newCore, "edge": newEdgePair} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				c := start(t)
				c.send("creates the topic")
				cl, traffic := c.connectCounting()
				_, err := cl.Route(t.Context(), topic)
				must(t, err)
				time.Sleep(time.Second)
				dials, written := traffic.dials.Load(), traffic.written.Load()
				time.Sleep(10 * time.Minute)
				dials, written = traffic.dials.Load()-dials, traffic.written.Load()-written
				t.Logf("%d dials and %d bytes in ten minutes", dials, written)
				const requests, requestBytes = 20 + 3*10, 250 // periodic refreshes and held requests
				// A client of an edge pair tries the slave's port if it checks just while a refresh is in flight.
				if dials > 20 || written > requests*requestBytes {
					t.Error("that is too much")
				}
			})
		})
	}
}

package sdk_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

// The brokers' names have all that topics may not have.
var siteBrokers = [2]string{"east@broker a", `west:брокер."b"`}

// A site has two real brokers with the topic "orders", and two name servers, on hosts that can fail.
type site struct {
	*testing.T
	net     *memnet.Site
	hosts   [4]*memnet.Host // the brokers, then the name servers
	dirs    [2]string
	nodes   [2]*nodetest.Node
	clients *memnet.Host
}

func siteIP(host int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(host + 1)}) }
func siteAddr(host int) string   { return siteIP(host).String() + ":9000" }

const (
	clientHost      = 9
	remoteOperators = "access.unsigned_remote_operators=true"
)

// withSite runs a test at a site whose brokers register at the first of its name servers, or at both.
func withSite(t *testing.T, registered int, test func(*testing.T, *site)) {
	fixture.Bubble(t, func(t *testing.T) {
		s := &site{T: t, net: memnet.NewSite(time.Millisecond)}
		for i := range s.hosts {
			s.hosts[i] = s.net.Boot(siteIP(i))
		}
		s.clients = s.net.Boot(siteIP(clientHost))
		for i := 2; i < 4; i++ {
			nodetest.Start(t, s.hosts[i], t.TempDir(), "roles=[namesrv]", "namesrv.listen="+siteAddr(i), "namesrv.anonymous=true", remoteOperators)
		}
		c := s.connect()
		for i := range s.nodes {
			s.dirs[i] = t.TempDir()
			s.startBroker(i, registered)
			mustSucceed(t, admin.CreateTopic(t.Context(), c, siteAddr(i), protocol.TopicConfig{
				TopicName: "orders", ReadQueueNums: 2, WriteQueueNums: 2, Perm: 6, TopicFilterType: "SINGLE_TAG",
			}))
		}
		pass(time.Second)
		test(t, s)
	})
}

func (s *site) startBroker(i, registered int) {
	names := siteAddr(2)
	if registered == 2 {
		names += ", " + siteAddr(3)
	}
	s.nodes[i] = nodetest.Start(s.T, s.hosts[i], s.dirs[i], "roles=[broker]", "broker.name="+siteBrokers[i], "broker.store.index=true",
		"broker.listen="+siteAddr(i), "broker.anonymous=true", "broker.namesrv=["+names+"]", remoteOperators)
}

func (s *site) connect() *client.Client {
	c, err := client.New(client.Options{NameServers: []string{siteAddr(2), siteAddr(3)}, Network: s.clients})
	mustSucceed(s.T, err)
	go func() { _ = c.Run(context.Background()) }()
	s.Cleanup(func() { _ = c.Close() })
	synctest.Wait()
	return c
}

func (s *site) producer() *client.Producer {
	undecided := func(context.Context, *client.Message) client.TransactionState { return client.Unknown }
	return producer(s.T, s.connect(), client.ProducerOptions{Checker: client.CheckFunc(undecided)})
}

// hang freezes a host until resume is called or the test ends.
func (s *site) hang(host int) (resume func()) {
	resume = s.hosts[host].Pause()
	s.Cleanup(resume)
	return resume
}

// loseResponses drops what the brokers send to the clients for 100 ms, and then breaks their connections and calls then.
func (s *site) loseResponses(then func()) {
	heal := []func(){s.net.Block(siteIP(0), siteIP(clientHost)), s.net.Block(siteIP(1), siteIP(clientHost))}
	time.AfterFunc(100*time.Millisecond, func() {
		for i := range heal {
			s.net.Reset(siteIP(i), siteIP(clientHost))
		}
		then()
		heal[0]()
		heal[1]()
	})
}

// stored returns the bodies in all queues, queue by queue.
func (s *site) stored() (bodies []string) {
	pass(2 * time.Second)
	c := s.connect()
	queues, err := c.Queues(s.Context(), "orders")
	mustSucceed(s.T, err)
	for _, q := range queues {
		for r := (client.PullResult{}); r.Status == client.PullFound; {
			r, err = c.Pull(s.Context(), client.PullRequest{Queue: q, Group: "reader", Offset: r.Next})
			mustSucceed(s.T, err)
			for _, m := range r.Messages {
				bodies = append(bodies, string(m.Body))
			}
		}
	}
	return bodies
}

func (s *site) wantStored(body string, want int) {
	s.Helper()
	if got := len(slices.DeleteFunc(s.stored(), func(b string) bool { return b != body })); got != want {
		s.Errorf("%q is stored %d times, want %d", body, got, want)
	}
}

// A sender stores copies of a message in one way.
type sender struct {
	copies int
	send   func(context.Context, *client.Producer, *client.Message) (client.SendResult, error)
}

var senders = map[string]sender{
	"Send": {1, func(ctx context.Context, p *client.Producer, m *client.Message) (client.SendResult, error) {
		return p.Send(ctx, m)
	}},
	"delayed": {1, func(ctx context.Context, p *client.Producer, m *client.Message) (client.SendResult, error) {
		client.WithDelay(time.Second)(m)
		return p.Send(ctx, m)
	}},
	"SendAll": {3, func(ctx context.Context, p *client.Producer, m *client.Message) (client.SendResult, error) {
		results, err := p.SendAll(ctx, m, m, m)
		return results[2], err
	}},
	"SendAsync": {1, func(ctx context.Context, p *client.Producer, m *client.Message) (r client.SendResult, failure error) {
		err := p.SendAsync(ctx, m, func(result client.SendResult, err error) { r, failure = result, err })
		err = errors.Join(err, p.Flush(ctx))
		return r, errors.Join(err, failure)
	}},
	"SendTransaction": {1, func(ctx context.Context, p *client.Producer, m *client.Message) (client.SendResult, error) {
		r, err := p.SendTransaction(ctx, m, func(context.Context, *client.Message) client.TransactionState { return client.Commit })
		return r.SendResult, errors.Join(err, r.EndErr)
	}},
	"Outbox": {1, func(ctx context.Context, p *client.Producer, m *client.Message) (r client.SendResult, failure error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		box := client.NewOutbox(p, client.OutboxOptions{Done: func(_ *client.Message, result client.SendResult, err error) {
			r, failure = result, err
			cancel()
		}})
		_, err := box.Put(m)
		err = errors.Join(err, box.Run(ctx))
		return r, errors.Join(err, failure)
	}},
}

// sendEach sends n messages one after another, and returns how many may be duplicates.
func (s *site) sendEach(p *client.Producer, way sender, body string, n int) (doubtful int) {
	s.Helper()
	for range n {
		r, err := way.send(s.Context(), p, textMessage("orders", body))
		if err != nil {
			s.Fatalf("send of %q: %v", body, err)
		}
		if r.PossibleDuplicate {
			doubtful++
		}
	}
	return doubtful
}

func TestRetriesAfterLostResponsesAreStoredOnce(t *testing.T) {
	fixture.Slow(t)
	withSite(t, 2, func(t *testing.T, s *site) {
		for name, way := range senders {
			p := s.producer()
			s.sendEach(p, way, "connects", 4)
			s.loseResponses(func() {})
			if s.sendEach(p, way, name, 1) > 0 {
				t.Errorf("%s reports a possible duplicate", name)
			}
			s.wantStored(name, way.copies)
		}
	})
}

func TestRetriesAcrossARestartAreStoredOnce(t *testing.T) {
	fixture.Slow(t)
	withSite(t, 2, func(t *testing.T, s *site) {
		for _, name := range []string{"Send", "SendAsync"} {
			p, restarted := s.producer(), make(chan struct{})
			s.sendEach(p, senders[name], "connects", 4)
			s.loseResponses(func() {
				go func() {
					defer close(restarted)
					s.nodes[0].Stop()
					s.nodes[1].Stop()
					time.Sleep(500 * time.Millisecond)
					s.startBroker(0, 2)
					s.startBroker(1, 2)
				}()
				synctest.Wait()
			})
			if s.sendEach(p, senders[name], name, 1) > 0 {
				t.Errorf("%s reports a possible duplicate", name)
			}
			<-restarted
			s.wantStored(name, 1)
		}
	})
}

func TestAMessageThatIsSentTwiceIsStoredTwice(t *testing.T) {
	fixture.Slow(t)
	withSite(t, 2, func(t *testing.T, s *site) {
		p, m := s.producer(), client.NewMessage("orders", []byte("same"), client.WithID("id"), client.WithOrderingKey("key"))
		for range 2 {
			_, err := p.Send(t.Context(), m)
			mustSucceed(t, errors.Join(err, p.SendAsync(t.Context(), m, nil)))
		}
		mustSucceed(t, p.Flush(t.Context()))
		s.wantStored("same", 4)
	})
}

func TestKeyedMessagesKeepTheirOrderThroughLostResponses(t *testing.T) {
	fixture.Slow(t)
	withSite(t, 2, func(t *testing.T, s *site) {
		p := s.producer()
		var want []string
		for i := range 1000 {
			if i%200 == 20 {
				s.loseResponses(func() {})
			}
			want = append(want, strconv.Itoa(i))
			mustSucceed(t, p.SendAsync(t.Context(), client.NewMessage("orders", []byte(want[i]), client.WithOrderingKey("key")), nil))
			time.Sleep(time.Millisecond)
		}
		mustSucceed(t, p.Flush(t.Context()))
		if got := s.stored(); !slices.Equal(got, want) {
			t.Errorf("stored %v", got)
		}
	})
}

// The one request that meets the hung broker is stored there too when that resumes, and its result says so.
func TestAHungBrokerFailsNoSend(t *testing.T) {
	fixture.Slow(t)
	withSite(t, 2, func(t *testing.T, s *site) {
		for name, way := range senders {
			p := s.producer()
			s.sendEach(p, way, "connects", 4)
			for host := range 2 { // the second hangs as soon as the first is back
				resume, began := s.hang(host), time.Now()
				if doubtful := s.sendEach(p, way, name, 8); doubtful != 1 || time.Since(began) > 4*time.Second {
					t.Errorf("%s: %d possible duplicates in %v", name, doubtful, time.Since(began))
				}
				pass(2 * time.Second)
				resume()
				pass(100 * time.Millisecond)
			}
		}
	})
}

func TestAKeyWaitsForItsHungBroker(t *testing.T) {
	fixture.Slow(t)
	withSite(t, 2, func(t *testing.T, s *site) {
		p, m := s.producer(), client.NewMessage("orders", []byte("keyed"), client.WithOrderingKey("key"))
		first, err := p.Send(t.Context(), m)
		mustSucceed(t, err)
		resume := s.hang(slices.Index(siteBrokers[:], first.Queue.BrokerName))
		if _, err := p.Send(t.Context(), m); !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrNotSent) {
			t.Errorf("send to the hung broker: %v", err)
		}
		time.AfterFunc(10*time.Second, resume)
		if r, err := senders["SendAsync"].send(t.Context(), p, m); err != nil || r.Queue != first.Queue || r.PossibleDuplicate {
			t.Errorf("got %+v, %v; want the queue %v", r, err, first.Queue)
		}
	})
}

// Clients choose a name server at random, so eight of them nearly always try both.
func TestAnEmptyOrHungNameServerFailsNoSend(t *testing.T) {
	fixture.Slow(t)
	withSite(t, 1, func(t *testing.T, s *site) {
		for _, state := range []string{"empty", "hung"} {
			if state == "hung" {
				s.hang(3)
			}
			for i := range 8 {
				p := producer(t, s.connect(), client.ProducerOptions{})
				for _, topic := range []string{fmt.Sprint(state, i), "orders"} {
					if _, err := p.Send(t.Context(), textMessage(topic, "x")); err != nil {
						t.Errorf("beside a name server that is %s: %v", state, err)
					}
				}
			}
		}
	})
}

// The group gets what is sent after its start, from the healthy broker at once and from the other when it is back.
func TestAConsumerStartsBesideAHungBroker(t *testing.T) {
	fixture.Slow(t)
	for _, orderly := range []bool{false, true} {
		withSite(t, 2, func(t *testing.T, s *site) {
			p, got := s.producer(), make(chan string, 100)
			s.sendEach(p, senders["Send"], "old", 4)
			pass(time.Second)
			resume, began := s.hang(1), time.Now()
			o := client.ConsumerOptions{Group: "billing", Subscriptions: []client.Subscription{{Topic: "orders", SQL: "TRUE"}}, Orderly: orderly}
			consumer, err := s.connect().Consume(t.Context(), o, func(_ context.Context, m *client.Message) error {
				got <- string(m.Body)
				return nil
			})
			if err != nil || len(consumer.Queues()) < 2 || time.Since(began) > 1500*time.Millisecond {
				t.Fatalf("the start took %v: %v", time.Since(began), err)
			}
			pass(10 * time.Second)
			resume()
			s.sendEach(p, senders["Send"], "new", 4)
			pass(10 * time.Second)
			mustSucceed(t, consumer.Close())
			close(got)
			var bodies []string
			for body := range got {
				bodies = append(bodies, body)
			}
			if !slices.Equal(bodies, slices.Repeat([]string{"new"}, 4)) {
				t.Errorf("delivered %v", bodies)
			}
		})
	}
}

// The group has offsets only at the broker that hangs, so the other's queues were added after its start.
func TestAGroupThatWasAtAHungBrokerSkipsNothingElsewhere(t *testing.T) {
	fixture.Slow(t)
	withSite(t, 2, func(t *testing.T, s *site) {
		got := make(chan string, 100)
		consume := func() *client.Consumer {
			o := client.ConsumerOptions{Group: "billing", Subscriptions: []client.Subscription{{Topic: "orders"}}}
			consumer, err := s.connect().Consume(t.Context(), o, func(_ context.Context, m *client.Message) error {
				got <- string(m.Body)
				return nil
			})
			mustSucceed(t, err)
			pass(10 * time.Second)
			return consumer
		}
		s.nodes[0].Stop()
		mustSucceed(t, consume().Close())
		s.startBroker(0, 2)
		pass(time.Second)
		s.sendEach(s.producer(), senders["Send"], "meanwhile", 4)
		pass(time.Second)
		resume := s.hang(1)
		consume()
		resume()
		if pass(10 * time.Second); len(got) != 4 {
			t.Errorf("%d of 4 messages were delivered", len(got))
		}
	})
}

func TestHandlesCarryAnyBrokerName(t *testing.T) {
	fixture.Slow(t)
	withSite(t, 2, func(t *testing.T, s *site) {
		p := s.producer()
		for range 4 {
			r, err := p.Send(t.Context(), client.NewMessage("orders", []byte("recalled"), client.WithDelay(time.Second)))
			mustSucceed(t, err)
			mustSucceed(t, p.Recall(t.Context(), "orders", r.RecallHandle))
		}
		s.wantStored("recalled", 0)
		s.sendEach(p, senders["Send"], "popped", 4)
		o := client.PopOptions{Group: "billing", Subscriptions: []client.Subscription{{Topic: "orders"}}, FromWhere: client.FromFirst}
		consumer, err := s.connect().NewPopConsumer(t.Context(), o)
		mustSucceed(t, err)
		for n := 0; n < 4; {
			ms, err := consumer.Receive(t.Context())
			mustSucceed(t, err)
			mustSucceed(t, consumer.Ack(t.Context(), ms...))
			n += len(ms)
		}
	})
}

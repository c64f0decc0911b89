package reroute

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

const remedy = "sluice cluster forget broker-b"

var brokerA, brokerB = address(0, 10910), address(2, 10920)

// A secondGroup is broker-b.
type secondGroup struct {
	c    *cluster
	dir  string
	term int64
	stop func()
}

func (b *secondGroup) start() { b.stop = b.c.startBroker("broker-b", b.dir, 2, 10920, b.term) }

func (b *secondGroup) retire() {
	t, cl := b.c.t, b.c.connect()
	for _, addr := range b.c.names {
		_, err := cl.CallOK(t.Context(), addr, protocol.NewRequest(protocol.WipeWritePermOfBroker, &protocol.WritePermOfBrokerRequest{BrokerName: "broker-b"}, nil))
		must(t, err)
	}
}

// withSecondGroup runs a test with a broker-b that is replicated, and with one that is not.
func withSecondGroup(t *testing.T, test func(*testing.T, *cluster, *secondGroup)) {
	for term, name := range []string{"single", "replicated"} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				b := &secondGroup{c: newCore(t), dir: t.TempDir(), term: int64(term)}
				b.start()
				test(t, b.c, b)
			})
		})
	}
}

// stored counts the topic's messages at the registered brokers.
func (c *cluster) stored() (count int) {
	cl := c.connect()
	queues, err := cl.Queues(c.t.Context(), topic)
	must(c.t, err)
	for _, q := range queues {
		r, err := cl.Pull(c.t.Context(), client.PullRequest{Queue: q, Group: "check"})
		must(c.t, err)
		count += len(r.Messages)
	}
	return count
}

func keyed(key int) *client.Message {
	return client.NewMessage(topic, []byte("x"), client.WithOrderingKey(fmt.Sprint("key-", key)))
}

func TestAKeyWaitsForABrokerThatIsAway(t *testing.T) {
	fixture.Slow(t)
	withSecondGroup(t, func(t *testing.T, c *cluster, b *secondGroup) {
		c.createTopic(brokerA, brokerB)
		early, homes := c.producer(client.ProducerOptions{}), make([]client.Queue, keys)
		for key := range homes {
			r, err := early.Send(t.Context(), keyed(key))
			must(t, err)
			homes[key] = r.Queue
		}
		b.stop()
		time.Sleep(2 * time.Minute)
		late := c.producer(client.ProducerOptions{})
		for name, send := range senders {
			p := c.producer(client.ProducerOptions{Checker: rollsBack, AsyncTimeout: time.Second})
			for key, home := range homes {
				must(t, send(t.Context(), p, client.NewMessage(topic, []byte("no key"))))
				if err := send(t.Context(), p, keyed(key)); errors.Is(err, client.ErrUnavailable) != (home.BrokerName == "broker-b") {
					t.Errorf("%s of a key of %v: %v", name, home, err)
				}
			}
		}
		wantHomes := func(away string) {
			for _, p := range []*client.Producer{early, late} {
				for key, home := range homes {
					r, err := p.Send(t.Context(), keyed(key))
					if waits := home.BrokerName == away; waits != strings.Contains(fmt.Sprint(err), remedy) || !waits && r.Queue != home {
						t.Errorf("a key of %v went to %v: %v", home, r.Queue, err)
					}
				}
			}
		}
		wantHomes("broker-b")
		b.start()
		wantHomes("")
		b.stop()
		time.Sleep(2 * time.Minute)
		b.retire()
		time.Sleep(time.Minute)
		for key := range homes {
			_, err := late.Send(t.Context(), keyed(key))
			must(t, err)
		}
	})
}

func TestNoSendCreatesTheTopicOfABrokerThatIsAway(t *testing.T) {
	fixture.Slow(t)
	withSecondGroup(t, func(t *testing.T, c *cluster, b *secondGroup) {
		sendByTemplate := func() error { // as Apache's clients do
			h := &protocol.SendMessageRequestV2{ProducerGroup: []byte("g"), Topic: []byte(topic), DefaultTopic: []byte(client.DefaultTopic), DefaultTopicQueueNums: 4}
			_, err := c.connect().CallOK(t.Context(), brokerA, protocol.NewRequest(protocol.SendMessageV2, h, []byte("x")))
			return err
		}
		c.createTopic(brokerB)
		b.stop()
		s := c.startSite(nil)
		s.produce()
		time.Sleep(time.Minute)
		for name, send := range senders {
			err := send(t.Context(), c.producer(client.ProducerOptions{Checker: rollsBack}), keyed(0))
			if !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), remedy) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if err := sendByTemplate(); !strings.Contains(fmt.Sprint(err), remedy) {
			t.Errorf("while the broker is away: %v", err)
		}
		b.start()
		if err := sendByTemplate(); !errcode.Is(err, protocol.TopicNotExist) {
			t.Errorf("after its return: %v", err)
		}
		time.Sleep(time.Minute)
		c.wantForwarded(s)
		if queues, err := c.connect().Queues(t.Context(), topic); len(queues) != 4 {
			t.Errorf("the topic has %v: %v", queues, err)
		}
		b.stop()
		b.retire()
		must(t, sendByTemplate())
	})
}

func TestRunningSendersLeaveTheOnlyBrokerOnceItIsRetired(t *testing.T) {
	fixture.Slow(t)
	withSecondGroup(t, func(t *testing.T, c *cluster, b *secondGroup) {
		c.createTopic(brokerB)
		s, p := c.startSite(nil), c.producer(client.ProducerOptions{})
		s.produce()
		_, err := p.Send(t.Context(), keyed(0))
		must(t, err)
		time.Sleep(time.Second)
		b.stop()
		s.produce()
		time.Sleep(time.Minute)
		b.retire()
		c.createTopic(brokerA)
		time.Sleep(3 * time.Minute)
		_, err = p.Send(t.Context(), keyed(0))
		if got := c.stored(); got != keys+1 {
			t.Errorf("broker-a has %d messages: %v", got, err)
		}
	})
}

func TestForwardedKeysWaitForABrokerThatIsAway(t *testing.T) {
	fixture.Slow(t)
	withSecondGroup(t, func(t *testing.T, c *cluster, b *secondGroup) {
		c.createTopic(brokerA, brokerB)
		s := c.startSite(nil)
		s.produce()
		time.Sleep(time.Second)
		b.stop()
		for round := 2; round <= 4; round++ {
			s.produce()
			time.Sleep(2 * time.Minute)
			if got := c.stored(); got != round*keys/2 {
				t.Fatalf("broker-a has %d of %d messages, want half", got, round*keys)
			}
		}
		b.start()
		time.Sleep(time.Minute)
		c.wantForwarded(s)

		b.stop()
		before := c.stored()
		s.produce()
		time.Sleep(time.Minute)
		b.retire()
		time.Sleep(3 * time.Minute)
		if got := c.stored() - before; got != keys {
			t.Errorf("%d of %d messages have arrived after the retirement", got, keys)
		}
	})
}

func TestForwardingWithoutKeysLeavesABrokerThatIsAway(t *testing.T) {
	fixture.Slow(t)
	withSecondGroup(t, func(t *testing.T, c *cluster, b *secondGroup) {
		c.createTopic(brokerA, brokerB)
		s := c.startSite(nil)
		produce := func() {
			for range 8 {
				_, err := s.producer.Send(t.Context(), client.NewMessage(localName, []byte("x")))
				must(t, err)
			}
			time.Sleep(3 * time.Minute)
		}
		produce()
		b.stop()
		produce()
		if got := c.stored(); got != 4+8 {
			t.Errorf("broker-a has %d messages, want 12", got)
		}
	})
}

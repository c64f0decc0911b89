package broker

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// popInOrder makes a long poll that must bring count messages, and returns their handles.
func (p *peer) popInOrder(count int) []string {
	p.t.Helper()
	got := p.pop(orderedHeader("t", 32, time.Hour, 2*time.Second, ""))
	if len(got.messages) != count {
		p.t.Fatalf("popped %d messages (%v), want %d", len(got.messages), got.code, count)
	}
	return got.handles
}

func TestOrderedPopsFollowAQueueAcrossMoves(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := movedTwice(t)
		c.b.popInOrder(0)
		first := c.a.popInOrder(2)
		c.a.ack("t", first[0])
		c.b = c.b.reopen(t, false, c.member("b"))
		c.b.popInOrder(0)
		c.a.ack("t", first[1])
		began := time.Now()
		second := c.b.popInOrder(2)
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("the long poll was woken after %v", waited)
		}
		c.a.popInOrder(0)
		c.b.ack("t", second[0])
		c.b.ack("t", second[1])
		c.a.popInOrder(1)
	})
}

func TestOrderedPopsNeedTheOldBrokerOnlyToPassAMove(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startStatic(t)
		c.move("b", -1)
		c.b.mustSend("t", 5, "", "early")
		c.b.popInOrder(0) // the move is not complete
		c.a.stop()
		c.items[1].LogicOffset = 10000
		c.b.mapTopic("b", 1, hostedQueues{5: c.items})
		c.b.popInOrder(0)

		unordered := popHeader("t", 1, time.Hour, 0)
		unordered.ConsumerGroup = []byte("other")
		wantBodies(t, "an unordered group", c.b.pop(unordered).messages, []string{"early"})

		c.a = start(t, c.a.dir, c.member("a"))
		c.b.ack("t", c.b.popInOrder(1)[0])
		c.a.stop()
		c.b = c.b.reopen(t, false, c.member("b"))
		c.b.wantSent(10001)
		c.b.popInOrder(1)
	})
}

func TestPopsStartAtTheFirstMessageOfAMovedQueue(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startStatic(t)
		c.b.broker.pops.AtHand = func(*spool.Queue) bool { return false }
		h := popHeader("t", 32, time.Hour, 0)
		h.InitMode = protocol.PopFromLast
		c.a.pop(h)
		c.move("b", 10000)
		c.b.wantSent(10000)
		c.b.wantSent(10001)
		wantBodies(t, "the moved queue", c.b.pop(h).messages, []string{"body", "body"})
	})
}

func TestOrderlyConsumerHandlesEachMessageOnceAcrossAMove(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startStatic(t)
		for offset := range int64(3) {
			c.a.wantSent(offset)
		}
		sdk, err := client.New(client.Options{NameServers: []string{c.names}, Network: network})
		noError(t, err)
		background(t, "client", sdk.Run)
		events := make(chan int64, 100)
		options := client.ConsumerOptions{Group: "g", Subscriptions: []client.Subscription{{Topic: "t"}}, FromWhere: client.FromFirst, Orderly: true}
		consumer, err := sdk.Consume(t.Context(), options, func(_ context.Context, m *client.Message) error {
			events <- m.QueueOffset
			time.Sleep(3 * time.Second)
			events <- m.QueueOffset
			return nil
		})
		noError(t, err)
		time.Sleep(4 * time.Second)
		c.move("b", 10000)
		c.b.wantSent(10000)
		time.Sleep(time.Minute)
		noError(t, consumer.Close())
		var got []int64
		for len(events) > 0 {
			got = append(got, <-events)
		}
		if want := []int64{0, 0, 1, 1, 2, 2, 10000, 10000}; !slices.Equal(got, want) {
			t.Errorf("handlers began and ended in the order %v, want %v", got, want)
		}
	})
}

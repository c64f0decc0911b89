package rocketmq

import (
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestALargeMessageTakesAConnectionOfItsOwn(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		cluster := clienttest.NewOn(t, wrappedNetwork{memnet.New(), func(c net.Conn) net.Conn { return slowWriter{c} }}, 1, 1)
		broker := cluster.Broker("broker-a")
		broker.CreateTopic("orders", 1)
		broker.CreateTopic("pictures", 1)
		s, picture := rocketMQ(t, cluster, Options{}), orders(0, padded(spooled(0, 1), 4_000_000))
		picture.Source.Topic, picture.Topic, picture.Apart = "pictures", "pictures", 1
		var sending sync.WaitGroup
		sending.Go(func() {
			if n, err := forwardtest.Send(t.Context(), s, picture); n != 1 || err != nil {
				t.Errorf("accepted %d: %v", n, err)
			}
		})
		time.Sleep(5 * time.Second)
		sendAll(t, s, spooled(0, 1))
		if len(broker.Messages("pictures", 0)) > 0 {
			t.Error("the small message has waited for the large one")
		}
		sending.Wait()
		time.Sleep(2 * quietAfter)
		synctest.Wait()
		if meter := s.lastUsed.Load().meters[1]; meter.Connections() != 1 || meter.Connected() {
			t.Errorf("the large message has taken %d connections; one is still open: %t", meter.Connections(), meter.Connected())
		}
	})
}

func TestPlainSendsDoNotStartAMessageThatWasExpectedToShrink(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		cluster, broker := oneQueue(t)
		s, b := rocketMQ(t, cluster, Options{}), orders(0, padded(spooled(0, 1), 3_000_000))
		m := &b.Messages[0]
		b.Compression, b.Shrinks = forward.Auto, true
		if n := s.bodyBytes(m, forward.Auto); n > len(m.Body)/10 {
			t.Errorf("for an unknown broker the body takes %d bytes", n)
		}
		r := s.Start(t.Context(), b).Wait()
		if !errors.Is(r.Err, forward.ErrRestart) || len(broker.Messages("orders", 0)) > 0 {
			t.Errorf("result: %+v", r)
		}
		if n := s.bodyBytes(m, forward.Auto); n != len(m.Body) {
			t.Errorf("in a plain send the body takes %d bytes", n)
		}
	})
}

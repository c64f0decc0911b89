package corehttp_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func TestSilentGroupHoldsUpNoOther(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerA, brokerB)
		s := c.open(hostA + events + "?group=g").want()
		c.network.lost.Store(brokerB)
		c.post(hostB+messages+"?ordering_key=1", "b").want(http.StatusOK) // the stream hears of it, and cannot fetch it
		c.sendTo("broker-a", "a0")
		time.Sleep(time.Second)
		s.want("a0")
		c.post(hostA+messages+"?ordering_key=1", "lost").want(http.StatusServiceUnavailable, "broker-b", protocol.RemarkUnknown)
		began := time.Now()
		c.post(hostA+messages, "a1").want(http.StatusOK, "broker-a")
		c.post(hostA+positionOfG, s.id).want(http.StatusAccepted)
		if waited := time.Since(began); waited > 0 {
			t.Errorf("requests have waited %s for the silent group", waited)
		}
		s.want("a1")

		c.network.lost.Store("")
		time.Sleep(30 * time.Second)
		s.want("b")
	})
}

func TestKnownTopicsOutliveTheNameServer(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 1, brokerA, brokerB)
		s := c.open(hostA + events).want()
		c.network.lost.Store(nameServer)
		c.post(hostA+messages, "x", "Idempotency-Key: k").want(http.StatusOK)
		s.want("x")
		c.post(hostA+"/v1/topics/other/messages", "x").want(http.StatusServiceUnavailable, "cannot look up")
		c.network.lost.Store("")
	})
}

func TestCoreWithoutBrokersIsUnavailable(t *testing.T) {
	run(t, func(t *testing.T, c *core) {
		c.start(t.TempDir(), "roles=namesrv", "namesrv.listen=127.0.0.1:9877")
		c.b.Stop()
		c.network.lost.Store("127.0.0.1:9877") // so that the broker cannot register
		c.start(c.dirB, "roles=broker", "broker.listen="+brokerB, "broker.namesrv=[127.0.0.1:9877]", "http.listen=127.0.0.1:9891")
		c.network.lost.Store("")
		c.post(hostB+messages, "x").want(http.StatusServiceUnavailable, "no broker is registered")
	})
}

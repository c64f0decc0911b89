package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool"
)

func TestFirstMessageIsAcknowledgedWhenItsTopicHasARoute(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		n := serveNames(t, "127.0.0.1:0")
		e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.NameServers = []string{n.addr} })
		receive(t, n.registered, "registration")
		const many = 50
		began := time.Now()
		for i := range many {
			e.mustSend(fmt.Sprint("t", i), 0, "", "x")
			if i < 3 && n.version.Load() != e.broker.topics.Version() {
				t.Fatalf("the name server lacks topic %d", i)
			}
		}
		if took := time.Since(began); took > many/2*routing.BatchInterval {
			t.Errorf("%d topics took %v", many, took)
		}
	})
}

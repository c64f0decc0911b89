package edgerole

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func TestARestartedEdgeWaitsVisiblyForTheBrokerOfItsKeys(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := startCluster(t)
		create := func() *protocol.Command {
			return protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{
				Topic: "ledger", DefaultTopic: client.DefaultTopic, ReadQueueNums: 4, WriteQueueNums: 1, Perm: 6, TopicFilterType: "SINGLE_TAG",
			}, nil)
		}
		fixture.Must(t, c.admin.callAt(secondBroker, create()).Err())
		host, dir, token := c.newHost(), t.TempDir(), "sidecar.upstreams.core.token="+c.token(identity("shop")).Text()
		s := c.runShop(host, host, dir, token, "sidecar.default_queues=1")
		s.send("ledger", "first", client.WithOrderingKey("k"))
		time.Sleep(time.Minute)
		c.admin.must(create())
		s.Stop()
		c.second.Stop()

		s = c.runShop(host, host, dir, token, "sidecar.default_queues=1")
		s.send("ledger", "no key") // it must not take the key's queue along
		wantText(t, fmt.Sprint(s.after(3*time.Minute).Problems), "sluice cluster forget broker-b")
		s.send("ledger", "second", client.WithOrderingKey("k"))
		s.send("other", "passes")
		time.Sleep(2 * time.Second)
		c.wantStored("other", "passes")
		c.wantStored("ledger")

		retire := protocol.NewRequest(protocol.WipeWritePermOfBroker, &protocol.WritePermOfBrokerRequest{BrokerName: "broker-b"}, nil)
		fixture.Must(t, c.admin.callAt(nameServer, retire).Err())
		time.Sleep(2 * time.Minute)
		c.wantStored("ledger", "no key", "second")
	})
}

package consume

import (
	"testing"

	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

func TestGroupFarBehindIsSentToItsBrokerForSlowReads(t *testing.T) {
	sp := runSpool(t)
	q := sp.Queue("t", 0)
	store(t, sp, q, 4)
	group := &groups.Group{SubscriptionGroupConfig: protocol.NewSubscriptionGroupConfig("g"), Name: "g"}
	group.BrokerID, group.WhichBrokerWhenConsumeSlowly = 2, 3
	var records spool.Records
	defer records.Release()
	sp.Read(q, 0, spool.Limit{}, nil, &records)
	if got := (&brokerSelector{window: MemoryWindow{spool: sp, size: 1}}).nextBroker(group, &records); got != 3 {
		t.Errorf("far behind: sent to broker %d, want 3", got)
	}
}

package broker

import (
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// TestGroupsAreToldWhereToRead: a group's settings name a broker for messages in memory and one for
// older ones; they count only where slaves may be read.
func TestGroupsAreToldWhereToRead(t *testing.T) { simulate(t, testGroupsAreToldWhereToRead) }

func testGroupsAreToldWhereToRead(t *testing.T) {
	for reads, want := range map[bool]int64{false: 0, true: 2} {
		e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.SlaveReads = reads })
		config := protocol.NewSubscriptionGroupConfig("g")
		config.BrokerID, config.WhichBrokerWhenConsumeSlowly = 2, 3
		if err := e.broker.groups.Update(config); err != nil {
			t.Fatal(err)
		}
		e.mustSend("t", 0, "", "body")
		for offset := range int64(2) { // a message, and none
			if got := e.pull(pullHeader("t", 0, offset, "*", 0)); got.header.SuggestWhichBrokerID != want {
				t.Errorf("slave reads %v, offset %d: sent to broker %d, want %d", reads, offset, got.header.SuggestWhichBrokerID, want)
			}
		}
	}
}

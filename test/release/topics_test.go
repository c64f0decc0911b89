//go:build release

package release

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestStaticAndPriorityTopicUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(thirdRelease), func(t *testing.T, released *version, how shutdown) {
		c := newCore(t, "")
		c.start(released)
		broker := connect(t, c.broker, admin)
		verifyStatic := storeStaticTopic(t, broker)
		c.awaitRoutes("ledger")
		released.run(t, "topic", "create", "jobs", "--type", "priority", "--queues", "8", "-n", c.namesrv, "--timeout", "1m")
		verifyPriorities := storePriorities(t, broker)
		c.awaitSavedOffset("broker", "auditors")
		how.stop(c.Child)

		c.start(current)
		broker = connect(t, c.broker, admin)
		verifyStatic(broker)
		verifyPriorities(broker)
	})
}

// storeStaticTopic maps logical queue 0 to another physical queue, with other offsets.
func storeStaticTopic(t *testing.T, broker *client) (verify func(*client)) {
	const first = 1000
	broker.call(protocol.UpdateAndCreateStaticTopic, topicHeader("ledger", 2), []byte(`{"topic":"ledger","bname":"broker-a","scope":"__global__",
		"totalQueues":1,"epoch":1,"hostedQueues":{0:[{"bname":"broker-a","queueId":1,"logicOffset":1000,"endOffset":-1,"timeOfStart":-1,"timeOfEnd":-1}]}}`))
	broker.send("ledger", "one")
	broker.send("ledger", "two")
	await(t, "the second message", func() bool { return len(broker.pull("ledger", first)) == 2 })
	broker.commitOffset("auditors", "ledger", first+1)

	return func(broker *client) {
		broker.expectOffset("auditors", "ledger", first+1)
		if got := broker.send("ledger", "after"); got.QueueID != 0 || got.QueueOffset != first+2 {
			t.Errorf("sent to queue %d at offset %d, want 0 and %d", got.QueueID, got.QueueOffset, first+2)
		}
		broker.expectFrom("ledger", first, "one", "two", "after")
	}
}

// storePriorities sends one message of each priority to the topic jobs, some after the upgrade.
func storePriorities(t *testing.T, broker *client) (verify func(*client)) {
	send := func(broker *client, priorities ...int) {
		for _, n := range priorities {
			broker.send("jobs", strconv.Itoa(n), message.PropertyPriority, strconv.Itoa(n))
		}
	}
	send(broker, 2, 6, 4)

	return func(broker *client) {
		send(broker, 3, 7, 1, 5, 0)
		broker.expect("jobs", "0")
		jobs := popQueue{topic: "jobs", invisible: time.Hour}
		var got []string
		for range 9 {
			bodies, _ := jobs.pop(broker, 1, 0)
			got = append(got, bodies...)
		}
		if want := []string{"7", "6", "5", "4", "3", "2", "1", "0"}; !slices.Equal(got, want) {
			t.Errorf("popped the priorities %q, want %q", got, want)
		}
	}
}

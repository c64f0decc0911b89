package broker

import (
	"fmt"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// TestPropertiesDoNotAddressMessages (faults F59, F60): a message that waits says in its properties
// where it belongs. What its producer wrote there leads nowhere.
func TestPropertiesDoNotAddressMessages(t *testing.T) {
	simulate(t, testPropertiesDoNotAddressMessages)
}

func testPropertiesDoNotAddressMessages(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, so *spool.Options) { soon(o, so); o.LightQueues = true })
	e.createTopic("t", 2)
	e.createTopic("other", 2)
	want := int64(0)
	for _, topic := range []string{"other", "../x", "%RETRY%g", message.TopicSchedule, message.TopicTransactionHalf, ""} {
		address := fmt.Sprintf("REAL_TOPIC\x01%s\x02REAL_QID\x010\x02RETRY_TOPIC\x01%s\x02", topic, topic)
		for _, wait := range []string{"DELAY\x011\x02", "TIMER_DELAY_MS\x011\x02", ""} {
			e.mustSend("t", 1, address+wait, "x")
			e.must(protocol.EndTransaction, e.half("t", fmt.Sprint(want), address+wait), nil)
			want += 2
			e.awaitMax("t", 1, want)
		}
	}
	for _, m := range e.pullAll("t", 1, 0) {
		if m.Topic != "t" || m.QueueID != 1 {
			t.Errorf("a message of %s/%d", m.Topic, m.QueueID)
		}
	}
	for _, topic := range []string{"other", "%RETRY%g"} {
		if end := e.spool.Queue(topic, 0).Max(); end != 0 {
			t.Errorf("%d messages came to %s", end, topic)
		}
	}
}

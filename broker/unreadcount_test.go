package broker

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

func TestUnreadCountHasRoutesAndDelayedMessages(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		send := func(topic, properties string) {
			e.want(e.call(protocol.SendMessageV2, sendHeader(topic, 0, properties), []byte("x")), protocol.Success)
			time.Sleep(time.Second)
		}
		want := func(messages int64) {
			t.Helper()
			if got, err := (unreadCounter{e.broker}).OfTopic("t"); got != messages || err != nil {
				t.Errorf("got %d and %v, want %d", got, err, messages)
			}
		}
		for range 3 {
			send("t", "")
		}
		want(3)
		cursor, err := e.broker.spool.Cursor("upstream", e.broker.spool.Queue("t", 0), 1)
		if err != nil {
			t.Fatal(err)
		}
		want(2)
		cursor.Advance(3)
		want(0)

		for _, topic := range []string{"t", "other", "t"} {
			send(topic, "DELAY\x0118\x02")
			send(topic, "TIMER_DELAY_SEC\x013600\x02")
		}
		want(4)
	})
}

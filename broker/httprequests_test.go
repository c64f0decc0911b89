package broker

import (
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestProducersNameOnlyKnownWrites(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		for request, want := range map[string]protocol.ResponseCode{"POST /write?db=a": protocol.Success, "POST /query": protocol.NoPermission} {
			properties := "HTTP_RELAY_REQUEST\x01" + request + "\x02"
			e.want(e.call(protocol.SendMessageV2, sendHeader("t", 0, properties), []byte("x")), want)
			record, err := message.AppendRecord(nil, &message.Message{Topic: "t", Properties: []byte(properties), Body: []byte("x")}, false)
			if err != nil {
				t.Fatal(err)
			}
			e.want(e.call(protocol.PutMessages, &protocol.PutMessagesRequest{Topic: "t", Queues: 1}, record), want)
		}
	})
}

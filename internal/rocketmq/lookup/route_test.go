package lookup

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

const (
	queuesA   = `{"brokerName":"a","perm":6,"readQueueNums":1,"writeQueueNums":2}`
	queuesB   = `{"brokerName":"b","perm":6,"readQueueNums":2,"writeQueueNums":1}`
	masterA   = `{"brokerName":"a","brokerAddrs":{"0":"a:1"}}`
	masterB   = `{"brokerName":"b","brokerAddrs":{"0":"b:1"}}`
	slaveB    = `{"brokerName":"b","brokerAddrs":{"1":"b:2"}}`
	both      = `{"queueDatas":[` + queuesB + `,` + queuesA + `],"brokerDatas":[` + masterA + `,` + masterB + `]}`
	oneAway   = `{"queueDatas":[` + queuesB + `],"absentQueueDatas":[` + queuesA + `],"brokerDatas":[` + masterB + `]}`
	onlyB     = `{"queueDatas":[` + queuesB + `],"brokerDatas":[` + masterB + `]}`
	oneMaster = `{"queueDatas":[` + queuesB + `,` + queuesA + `],"brokerDatas":[` + masterA + `,` + slaveB + `]}`
	noMaster  = `{"queueDatas":[` + queuesB + `],"brokerDatas":[` + slaveB + `]}`
	allAway   = `{"absentQueueDatas":[` + queuesA + `,` + queuesB + `]}`
	static    = `{"queueDatas":[` + queuesA + `,` + queuesB + `],"topicQueueMappingByBroker":{
		"a":{"epoch":1,"totalQueues":3,"currIdMap":{"0":0,"2":1}},"b":{"epoch":2,"totalQueues":3,"currIdMap":{"0":0}}}}`
)

func names(queues ...protocol.MessageQueue) string {
	var list []string
	for _, q := range queues {
		list = append(list, fmt.Sprint(q.BrokerName, q.QueueID))
	}
	return strings.Join(list, " ")
}

func TestQueuesOfARoute(t *testing.T) {
	for _, tt := range []struct{ name, body, write, read, ofKey string }{
		{"sorted by broker", both, "a0 a1 b0", "a0 b0 b1", "a1"},
		{"one broker is away", oneAway, "a0 a1 b0", "b0 b1", "a1"},
		{"all brokers are away", allAway, "a0 a1 b0", "", "a1"},
		{"read-only broker", strings.Replace(both, `"perm":6`, `"perm":4`, 1), "a0 a1", "a0 b0 b1", "a1"},
		{"a moved logical queue, and one without a leader", static, "b0 1 a2", "b0 a2", "1"},
	} {
		r, err := Decode("t", &protocol.Command{Body: []byte(tt.body)})
		fixture.Must(t, err)
		write, read, ofKey := names(r.Writable()...), names(r.Readable()...), names(r.Writable().OfKey([]byte("a")))
		if write != tt.write || read != tt.read || ofKey != tt.ofKey {
			t.Errorf("%s: writable %q, readable %q, the key has %q", tt.name, write, read, ofKey)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, body := range []string{both, oneAway, allAway, static, strings.ReplaceAll(static, `"2"`, `"-2"`), strings.ReplaceAll(static, "3", "-3")} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		r, err := Decode("t", &protocol.Command{Body: body})
		if err != nil {
			return
		}
		for _, b := range r.Brokers {
			b.Read, b.Write = min(b.Read, 8), min(b.Write, 8)
		}
		for _, q := range slices.Concat(r.Readable(), r.Writable()) {
			if q.BrokerName != "" && !slices.Contains(r.Brokers, r.Broker(q.BrokerName)) {
				t.Errorf("the broker of %+v is not in the route", q)
			}
		}
	})
}

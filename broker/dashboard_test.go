package broker

import (
	"fmt"
	"strings"
	"testing"
)

// TestDashboardGetsItsAnswers replays what the pages of Apache's dashboard ask beyond the exporter,
// as recorded from its library, and where it asks: on the VIP channel.
func TestDashboardGetsItsAnswers(t *testing.T) { simulate(t, testDashboardGetsItsAnswers) }

func testDashboardGetsItsAnswers(t *testing.T) {
	const port = 10911
	e := startRecorded(t, func(o *Options) { o.Listen, o.VIPChannel = fmt.Sprint("127.0.0.1:", port), true })
	e.createTopic("NewPlain", 4)
	e.mustSend("NewPlain", 3, "KEYS\x01key-1\x02", "found by key")
	vip := connect(t, fmt.Sprint("127.0.0.1:", port-2))
	for _, c := range []struct {
		file   string
		fields map[string]string // that named something of the recorded run
		want   string            // in the answer's fields or body
	}{
		{file: "26-get-broker-config", want: "brokerName=broker-a"},
		{file: "28-get-broker-runtime-info", want: "getTransferedTps"},
		{file: "17-update-and-create-topic"},
		{file: "351-get-topic-config", want: `"writeQueueNums":4`},
		{file: "21-get-all-topic-config", want: recordedTopic},
		{file: "200-update-and-create-subscriptiongroup"},
		{file: "201-get-all-subscriptiongroup-config", want: recordedGroup},
		{file: "204-get-producer-connection-list", want: recordedConsumer},
		{file: "10-send-message", want: "queueOffset=0"},
		{file: "30-get-max-offset", want: "offset=1"},
		{"29-search-offset-by-timestamp", map[string]string{"timestamp": "9999999999999"}, "offset=1"},
		{"11-pull-message", map[string]string{"topic": recordedTopic, "consumerGroup": recordedGroup, "subVersion": "0"}, "nextBeginOffset=3"},
		{"12-query-message", map[string]string{"endTimestamp": "9999999999999"}, "found by key"},
		{"33-view-message-by-id", map[string]string{"topic": recordedTopic, "offset": "0"}, recordedTopic},
		{"15-update-consumer-offset", map[string]string{"topic": recordedTopic, "consumerGroup": recordedGroup}, ""},
		{file: "208-get-consume-stats", want: `"consumerOffset":1`},
		{file: "222-invoke-broker-to-reset-offset", want: recordedTopic},
		{file: "207-delete-subscriptiongroup"},
		{file: "215-delete-topic-in-broker"},
	} {
		request := recordedRequest(t, "json-"+c.file+"-request.bin")
		request.Flag = 0 // some were recorded as one-way
		for i, f := range request.Fields {
			if value, ok := c.fields[string(f.Key)]; ok {
				request.Fields[i].Value = []byte(value)
			}
		}
		answer := vip.ask(request)
		text := string(answer.Body)
		for _, f := range answer.Fields {
			text += fmt.Sprintf(" %s=%s", f.Key, f.Value)
		}
		if err := answer.Err(); err != nil || !strings.Contains(text, c.want) {
			t.Errorf("%s: %v, want %q in %q", c.file, err, c.want, text)
		}
	}
}

func TestBrokerServesThoughItsVIPChannelIsTaken(t *testing.T) {
	simulate(t, testBrokerServesThoughItsVIPChannelIsTaken)
}

func testBrokerServesThoughItsVIPChannelIsTaken(t *testing.T) {
	const port = 10911
	taken, err := network.Listen(fmt.Sprint("127.0.0.1:", port-2))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	startRecorded(t, func(o *Options) { o.Listen, o.VIPChannel = fmt.Sprint("127.0.0.1:", port), true })
}

package protocol

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func repeated(prefix, element, suffix string, n int) []byte {
	return []byte(prefix + strings.Repeat(element+",", n) + element + suffix)
}

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// Accepted or not, a body leaves no more in memory than a server has leased for it.
func TestRequestsStayWithinTheirDecodedSize(t *testing.T) {
	fixture.Slow(t)
	const n = 50_000
	for _, tt := range []struct {
		body []byte
		into any
	}{
		{repeated(`{"consumerDataSet":[{"subscriptionDataSet":[`, `{}`, `]}]}`, n), new(HeartbeatData)},
		{repeated(`{"consumerDataSet":[{"subscriptionDataSet":[{"tagsSet":[`, `"a"`, `]}]}]}`, n), new(HeartbeatData)},
		{repeated(`{"mqSet":[`, `{}`, `]}`, n), new(LockBatchRequest)},
		{repeated(`{"acks":[`, `{}`, `]}`, n), new(BatchAckRequest)},
		{repeated(`{"topicConfigList":[`, `{attributes:{a:1}}`, `]}`, n), new(TopicConfigList)},
		{repeated(`{"groupConfigList":[`, `{attributes:{}}`, `]}`, n), new(SubscriptionGroupList)},
		{repeated(`{"policies":[{"entries":[`, `{}`, `]}]}`, n), new(ACLInfo)},
		{repeated(`{"brokerDatas":[`, `{brokerAddrs:{0:1}}`, `]}`, n), new(TopicRouteData)},
	} {
		before := liveHeap()
		err := UnmarshalRequest(tt.body, tt.into)
		if took, limit := liveHeap()-before, NewRequest(Heartbeat, nil, tt.body).DecodedSize(); took > limit {
			t.Errorf("%.60s took %d bytes of %d: %v", tt.body, took, limit, err)
		}
		runtime.KeepAlive(tt.into)
	}
}

func TestRequestLimits(t *testing.T) {
	fixture.Slow(t)
	const (
		prefix  = `{"clientID":"c","consumerDataSet":[{"groupName":"g","subscriptionDataSet":[`
		genuine = `{"classFilterMode":false,"codeSet":[1],"expressionType":"TAG","subString":"a","subVersion":1700000000000,"tagsSet":["a"],"topic":"orders-000001"}`
	)
	for _, tt := range []struct {
		body []byte
		says string
	}{
		{repeated(prefix, genuine, `]}]}`, 100_000), "<nil>"},
		{repeated(prefix, `{"topic":"t"}`, `]}]}`, 1_000_000), "more than 50331648 bytes of memory"},
		{[]byte(`{"clientID":"` + strings.Repeat(`\n`, maxRequestString) + `"}`), "<nil>"},
		{[]byte(`{"clientID":"` + strings.Repeat("x", maxRequestString+1) + `"}`), "a string has 524289 bytes"},
	} {
		if err := UnmarshalRequest(tt.body, new(HeartbeatData)); !strings.Contains(fmt.Sprint(err), tt.says) {
			t.Errorf("%.100s: %v, want %s", tt.body, err, tt.says)
		}
	}
}

func TestMessagesAreNotDecoded(t *testing.T) {
	if size := NewRequest(SendMessageV2, nil, []byte(`{"a":1}`)).DecodedSize(); size != 0 {
		t.Errorf("%d bytes", size)
	}
}

func TestLargestBrokerRegisters(t *testing.T) {
	fixture.Slow(t)
	const topics = 250_000
	parts := []any{`{}`, topics}
	for i := range topics {
		parts = append(parts, fmt.Sprintf(`topic-%d 8 8 6 SINGLE_TAG {"message.type":"NORMAL"}`, i))
	}
	seen := 0
	_, err := ScanRegisterBrokerBody(packed(t, append(parts, `[]`)...), true, CurrentVersion, func(string, TopicConfig) { seen++ })
	if err != nil || seen != topics {
		t.Errorf("%d topics: %v", seen, err)
	}
}

func TestSectionsOfARegistrationShareOneLimit(t *testing.T) {
	parts := []any{`{}`, 0, `[]`, 100}
	for range 100 {
		parts = append(parts, string(repeated(`{"currIdMap":{`, `0:0`, `}}`, 2000)))
	}
	_, err := DecodeRegisterBrokerBody(packed(t, parts...), true, CurrentVersion)
	if !strings.Contains(fmt.Sprint(err), "bytes of memory") {
		t.Error(err)
	}
}

package grpcapi

import (
	"crypto/hmac"
	"crypto/sha1"
	"reflect"
	"testing"
	"unicode/utf8"

	"google.golang.org/grpc/mem"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
)

func FuzzReceiptHandle(f *testing.F) {
	f.Add("7 1700000000000 60000 0 1 broker\ta 3 9 4096 1700000060000")
	f.Add("7 1700000000000 60000 0 0 broker-a 3")
	f.Fuzz(func(t *testing.T, handle string) {
		d, err := parseHandle("t", "g", handle)
		if err != nil || !utf8.ValidString(handle) {
			return
		}
		if again, err := parseHandle("t", "g", d.Handle()); err != nil || !reflect.DeepEqual(again, d) {
			t.Errorf("%+v is read back as %+v: %v", d, again, err)
		}
	})
}

func FuzzTransactionID(f *testing.F) {
	f.Add("3-4096-broker-a")
	f.Fuzz(func(t *testing.T, text string) {
		id, err := parseTransactionID(text)
		if err != nil || !utf8.ValidString(text) {
			return
		}
		if again, err := parseTransactionID(id.String()); err != nil || again != id {
			t.Errorf("%+v is read back as %+v: %v", id, again, err)
		}
	})
}

func FuzzAuthorization(f *testing.F) {
	f.Add("MQv2-HMAC-SHA1 Credential=alice/region, SignedHeaders=x-mq-date-time, Signature=00ff", "20260101T120000Z")
	f.Add("MQv2-HMAC-SHA1 Credential=, Signature=", "")
	f.Fuzz(func(t *testing.T, header, time string) {
		_, signature := parseAuthorization(header)
		if proven := provenPassword([]string{"unknown to the fuzzer", ""}, time, signature); proven != "" {
			t.Errorf("the header proves %q", proven)
		}
	})
}

// FuzzSend checks that a message is either rejected, or stored so that it is delivered as it was sent.
func FuzzSend(f *testing.F) {
	seed, err := (&rmqv2.SendMessageRequest{Messages: []*rmqv2.Message{{
		Body: []byte("body"), UserProperties: map[string]string{"a": "b"},
		SystemProperties: &rmqv2.SystemProperties{MessageId: "1", Tag: new("tag"), Keys: []string{"k"}, MessageGroup: new("g"), Priority: new(int32(1))},
	}}}).MarshalVT()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		var request rmqv2.SendMessageRequest
		if (codec{}).Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, &request) != nil {
			return
		}
		if fields := countFields(data, sendNesting); fields < len(request.Messages) {
			t.Fatalf("%d fields hold %d messages", fields, len(request.Messages))
		}
		for _, sent := range request.Messages {
			stored, err := toStored(sent, 1<<10)
			if err != nil {
				continue
			}
			got := fromStored(stored, nil)
			p, q := sent.SystemProperties, got.SystemProperties
			if q.MessageId != text(p.MessageId) || q.GetTag() != text(p.GetTag()) || q.GetMessageGroup() != text(p.GetMessageGroup()) ||
				typeOf(q) != typeOf(p) || len(got.UserProperties) > len(sent.UserProperties) {
				t.Errorf("sent %+v with %q, delivered %+v with %q", p, sent.UserProperties, q, got.UserProperties)
			}
		}
	})
}

func TestOnlyATimeCanBeSigned(t *testing.T) {
	for signed, want := range map[string]string{
		"20260101T120000Z": "secret", "2026-01-01T12:00:00.123456789+08:00": "secret",
		"alice0orders": "", "1alice1": "", "": "", // what a remoting request signs
	} {
		mac := hmac.New(sha1.New, []byte("secret"))
		mac.Write([]byte(signed))
		if got := provenPassword([]string{"other", "secret"}, signed, mac.Sum(nil)); got != want {
			t.Errorf("a signature of %q proves %q, want %q", signed, got, want)
		}
	}
}

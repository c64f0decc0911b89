package broker

import (
	"testing"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/protocol/message"
)

// putRecords returns the body of a protocol.PutMessages whose messages have these numbers.
func putRecords(t testing.TB, numbers ...int64) (body []byte) {
	t.Helper()
	for _, n := range numbers {
		var err error
		m := message.Message{Topic: "t", QueueOffset: n, SysFlag: message.TransactionPrepared, ReconsumeTimes: 3, Body: []byte("x")}
		if body, err = message.AppendRecord(body, &m, false); err != nil {
			t.Fatal(err)
		}
	}
	return body
}

func TestPutRecordsMustBeWholeRisingAndFew(t *testing.T) {
	many := make([]int64, maxPutMessages+1)
	for i := range many {
		many[i] = int64(i)
	}
	for name, body := range map[string][]byte{
		"repeated": putRecords(t, 1, 1), "negative": putRecords(t, -1), "huge": putRecords(t, 1<<62), "cut": putRecords(t, 0, 1)[:150], "many": putRecords(t, many...),
	} {
		if new(putRequest).decode(body, landing.Mark{}) == nil {
			t.Errorf("%s records are accepted", name)
		}
	}
	var r putRequest
	if err := r.decode(putRecords(t, many[1:]...), landing.Mark{}); err != nil || len(r.messages) != maxPutMessages || r.marks != nil {
		t.Errorf("a full batch has %d messages and %d marks: %v", len(r.messages), len(r.marks), err)
	}
}

func FuzzPutRecords(f *testing.F) {
	f.Add(putRecords(f, 0, 2, 7))
	f.Fuzz(func(t *testing.T, body []byte) {
		var r putRequest
		if r.decode(body, landing.Mark{Kind: landing.Key}) != nil {
			return
		}
		last := int64(-1)
		for i, m := range r.messages {
			if r.marks[i].Sequence <= last || m.SysFlag != 0 || m.ReconsumeTimes != 0 {
				t.Fatalf("message %d is %+v, with the mark %+v after %d", i, m, r.marks[i], last)
			}
			last = r.marks[i].Sequence
		}
	})
}

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/index"
)

func withIndex(_ *Options, o *spool.Options) { o.Index = index.Geometry{Slots: 64, Entries: 1000} }

// storedBodies decodes the records of an answer.
func storedBodies(t *testing.T, records []byte) (found []string) {
	t.Helper()
	for len(records) > 0 {
		var m message.Message
		if err := message.Decode(records, &m); err != nil {
			t.Fatal(err)
		}
		found = append(found, string(m.Body))
		records = records[m.StoreSize:]
	}
	return found
}

func TestQueryByKey(t *testing.T) { simulate(t, testQueryByKey) }

func testQueryByKey(t *testing.T) {
	e := start(t, t.TempDir(), withIndex)
	for i := range 100 {
		key := fmt.Sprintf("k%d", i)
		if i >= 10 {
			key = "many other" + fmt.Sprint(i%2)
		}
		props := message.AppendProperty(nil, message.PropertyKeys, key)
		props = message.AppendProperty(props, message.PropertyTags, fmt.Sprintf("tag%d", i%10))
		props = message.AppendProperty(props, message.PropertyUniqueKey, fmt.Sprintf("UNIQUE%026d", i))
		e.mustSend("t", int32(i%4), string(props), fmt.Sprint(i))
	}
	now := time.Now().UnixMilli()
	ask := func(change func(*protocol.QueryMessageRequest)) *protocol.Command {
		h := protocol.QueryMessageRequest{Topic: "t", MaxNum: 32, BeginTimestamp: now - 3_600_000, EndTimestamp: now + 3_600_000}
		change(&h)
		return e.call(protocol.QueryMessage, &h, nil)
	}
	found := func(r *protocol.Command) []string {
		t.Helper()
		if r.Code != int32(protocol.Success) {
			t.Fatalf("answer %d %s", r.Code, r.Remark)
		}
		return storedBodies(t, r.Body)
	}
	if got := found(ask(func(h *protocol.QueryMessageRequest) { h.Key = "k7" })); fmt.Sprint(got) != "[7]" {
		t.Errorf("by key: %v", got)
	}
	if got := found(ask(func(h *protocol.QueryMessageRequest) { h.Key, h.UniqueKey = fmt.Sprintf("UNIQUE%026d", 42), true })); fmt.Sprint(got) != "[42]" {
		t.Errorf("by unique key: %v", got)
	}
	if got := found(ask(func(h *protocol.QueryMessageRequest) { h.Key, h.MaxNum = "many", 3 })); fmt.Sprint(got) != "[97 98 99]" {
		t.Errorf("capped: %v", got)
	}
	if got := found(ask(func(h *protocol.QueryMessageRequest) { h.Key, h.MaxNum = "many", 1<<30 })); len(got) != query.MaxFound {
		t.Errorf("%d messages, want %d", len(got), query.MaxFound)
	}
	if got := found(ask(func(h *protocol.QueryMessageRequest) { h.Key, h.IndexType = "tag3", "T" })); len(got) != 10 {
		t.Errorf("by tag: %v", got)
	}
	for name, change := range map[string]func(*protocol.QueryMessageRequest){
		"another topic":  func(h *protocol.QueryMessageRequest) { h.Topic, h.Key = "u", "k7" },
		"a key's part":   func(h *protocol.QueryMessageRequest) { h.Key = "man" },
		"a time before":  func(h *protocol.QueryMessageRequest) { h.Key, h.EndTimestamp = "k7", now-3_500_000 },
		"a key as a tag": func(h *protocol.QueryMessageRequest) { h.Key, h.IndexType = "k7", "T" },
	} {
		if r := ask(change); r.Code != int32(protocol.QueryNotFound) {
			t.Errorf("%s: answer %d %s", name, r.Code, r.Remark)
		}
	}
	e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "t"}, nil)
	if r := ask(func(h *protocol.QueryMessageRequest) { h.Key = "k7" }); r.Code != int32(protocol.QueryNotFound) {
		t.Errorf("a deleted message: answer %d %s", r.Code, r.Remark)
	}
}

func TestViewMessage(t *testing.T) { simulate(t, testViewMessage) }

func testViewMessage(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.mustSend("t", 0, "", "one")
	e.mustSend("t", 0, "", "two")
	first := e.must(protocol.ViewMessageByID, &protocol.ViewMessageRequest{Offset: 0}, nil)
	if got := storedBodies(t, first.Body); fmt.Sprint(got) != "[one]" {
		t.Errorf("offset 0: %v", got)
	}
	for _, offset := range []int64{-1, 1, 1 << 40, e.spool.Stats().MaxOffset} {
		if r := e.call(protocol.ViewMessageByID, &protocol.ViewMessageRequest{Offset: offset}, nil); r.Code != int32(protocol.SystemError) {
			t.Errorf("offset %d: answer %d %s", offset, r.Code, r.Remark)
		}
	}
	if r := e.call(protocol.QueryMessage, &protocol.QueryMessageRequest{Topic: "t", Key: "k", MaxNum: 1}, nil); r.Code != int32(protocol.SystemError) {
		t.Errorf("a store without an index: answer %d %s", r.Code, r.Remark)
	}
}

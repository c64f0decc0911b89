package broker

import (
	"fmt"
	"testing"

	"github.com/sluicemq/sluice/broker/internal/admin"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// TestTopicsInPages: requests 21 and 201 that say where they begin.
func TestTopicsInPages(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testTopicsInPages)
}

func testTopicsInPages(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	many := make([]protocol.TopicConfig, admin.PageSize+10)
	for i := range many {
		many[i] = topics.ReadWrite(fmt.Sprint("t", i), 1)
	}
	if err := e.broker.topics.Update(many...); err != nil {
		t.Fatal(err)
	}
	e.createGroup("g")
	for request, want := range map[*protocol.GetAllTopicConfigRequest]int{
		{}: e.broker.topics.View().Len(), {TopicSeq: protocol.Some[int32](0)}: admin.PageSize,
	} {
		var table protocol.TopicConfigSerializeWrapper
		if e.unmarshal(e.must(protocol.GetAllTopicConfig, request, nil), &table); len(table.TopicConfigTable) != want {
			t.Errorf("%+v: %d topics, want %d", request, len(table.TopicConfigTable), want)
		}
	}
	var groups protocol.SubscriptionGroupWrapper
	e.unmarshal(e.must(protocol.GetAllSubscriptionGroupConfig, &protocol.GetAllSubscriptionGroupRequest{GroupSeq: protocol.Some[int32](0)}, nil), &groups)
	if _, ok := groups.SubscriptionGroupTable["g"]; !ok {
		t.Errorf("%d groups", len(groups.SubscriptionGroupTable))
	}
}

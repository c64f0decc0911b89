package broker

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol"
)

// TestResponsesHaveAStableOrder checks the lists and error remarks that are built from maps.
func TestResponsesHaveAStableOrder(t *testing.T) { simulate(t, testResponsesHaveAStableOrder) }

func testResponsesHaveAStableOrder(t *testing.T) {
	const count = 12 // entries per map, so that none is sorted by chance
	e := start(t, t.TempDir(), nil)
	attributes := map[string]string{}
	for _, name := range numbered(0, count) {
		e.createTopic(name, count)
		e.createGroup(name)
		e.want(e.commit(name, "m00", 0, 0), protocol.Success)
		attributes["+"+name] = "x"
	}

	var system protocol.TopicList
	e.unmarshal(e.must(protocol.GetSystemTopicListFromBroker, nil, nil), &system)
	wantSorted(t, "system topics", system.TopicList)

	var stats protocol.ConsumeStatsList
	e.unmarshal(e.must(protocol.GetBrokerConsumeStats, &protocol.GetBrokerConsumeStatsRequest{}, nil), &stats)
	var groups, topics []string
	for _, byGroup := range stats.ConsumeStatsList {
		groups = slices.AppendSeq(groups, maps.Keys(byGroup))
		for _, ofTopic := range byGroup["m00"] {
			for queue := range ofTopic.OffsetTable {
				topics = append(topics, queue.Topic)
			}
		}
	}
	wantSorted(t, "groups in the consume statistics", groups)
	wantSorted(t, "topics in the consume statistics", topics)

	group := protocol.NewSubscriptionGroupConfig("g")
	group.Attributes = attributes
	topic := topicHeader("t", 1)
	topic.Attributes = "+" + strings.Join(numbered(0, count), "=x,+") + "=x"
	for _, response := range []*protocol.Command{
		e.callJSON(protocol.UpdateAndCreateSubscriptionGroup, group), e.call(protocol.UpdateAndCreateTopic, topic, nil),
	} {
		if !strings.Contains(response.Remark, "m00") {
			t.Errorf("remark %q does not name the first unknown attribute", response.Remark)
		}
	}
}

func wantSorted[T cmp.Ordered](t *testing.T, what string, list []T) {
	t.Helper()
	if len(list) < 2 || !slices.IsSorted(list) {
		t.Errorf("%s: got %v, want several in ascending order", what, list)
	}
}

package broker

import (
	"fmt"
	"testing"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
)

// TestTablesInPages (fault F53): a client that asks for pages, as Java's do, gets every row, though
// all together are more than a frame holds, and though the table changes meanwhile.
func TestTablesInPages(t *testing.T) {
	for _, rows := range []int{0, 1, pageRows, pageRows + 1, pageRows + 2, 4*pageRows + 1} {
		table := make(map[string]int, rows)
		for i := range rows {
			table[fmt.Sprint(i)] = i
		}
		version, changed := protocol.DataVersion{Counter: 7}, rows <= pageRows
		all, first, seen := map[string]int{}, 0, ""
		for pages := 0; ; pages++ {
			got := page(pager{protocol.Some(int32(first)), seen}, table, version)
			if len(got) > pageRows+1 || pages > 20 {
				t.Fatalf("of %d: %d rows in page %d", rows, len(got), pages)
			}
			text, err := protocol.Marshal(version)
			if err != nil {
				t.Fatal(err)
			}
			if seen != "" && seen != string(text) {
				first, seen = 0, string(text)
				clear(all)
				continue
			}
			seen = string(text)
			for name, row := range got {
				all[name] = row
			}
			if first += len(got); first >= len(table)-1 { // so do Java clients
				break
			}
			if !changed {
				changed = true
				version.Counter++
				table["another"] = -1
			}
		}
		if len(all) != len(table) {
			t.Errorf("%d rows of %d", len(all), len(table))
		}
	}
}

// TestTopicsInPages: requests 21 and 201 that say where they begin.
func TestTopicsInPages(t *testing.T) { simulate(t, testTopicsInPages) }

func testTopicsInPages(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	many := make([]protocol.TopicConfig, pageRows+10)
	for i := range many {
		many[i] = topics.ReadWrite(fmt.Sprint("t", i), 1)
	}
	if err := e.broker.topics.Update(many...); err != nil {
		t.Fatal(err)
	}
	e.createGroup("g")
	for request, want := range map[*protocol.GetAllTopicConfigRequest]int{
		{}: e.broker.topics.View().Len(), {TopicSeq: protocol.Some[int32](0)}: pageRows,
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

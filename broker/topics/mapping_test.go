package topics_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// staticMapping is as Apache writes it, with keys without quotes.
const staticMapping = `{"topic":"s","bname":"broker-a","totalQueues":4,"epoch":5,"scope":"__global__","hostedQueues":{` +
	`3:[{"gen":0,"bname":"broker-b","logicOffset":0},{"gen":1,"bname":"broker-a","queueId":1,"logicOffset":100}]}}`

func detail(t *testing.T, replacements ...string) (d protocol.TopicQueueMappingDetail) {
	t.Helper()
	if err := protocol.Unmarshal([]byte(strings.NewReplacer(replacements...).Replace(staticMapping)), &d); err != nil {
		t.Fatal(err)
	}
	return d
}

func isStatic(table *topics.Table) bool {
	topic, ok := table.Get("s")
	return ok && topic.Mapping != nil && topic.HasQueue(3)
}

func TestMappingUpdates(t *testing.T) {
	for _, tt := range []struct {
		want     string // in the error
		forcible bool
		change   []string
	}{
		{"", true, nil},
		{"", true, []string{`"epoch":5`, `"epoch":6`, `"queueId":1`, `"queueId":2`}},
		{"", true, []string{`"epoch":5`, `"epoch":6`, `3:`, `2:`, `"queueId":1`, `"queueId":2`}}, // queue 3 stays
		{"lower", true, []string{`"epoch":5`, `"epoch":4`}},
		{"scope", true, []string{"__global__", "other"}},
		{"changes the leader", true, []string{`"queueId":1`, `"queueId":2`}},
		{"omits", true, []string{`3:`, `2:`, `"queueId":1`, `"queueId":2`}},
		{"share physical queue 1", false, []string{`"epoch":5`, `"epoch":6`, `3:`, `2:`}},
		{"gen does not rise", false, []string{`"gen":1`, `"gen":0`}},
		{"logicOffset does not rise", false, []string{`:100`, `:0`}},
		{"is not the last", false, []string{`"logicOffset":0`, `"logicOffset":-1`}},
		{"out of range", false, []string{`"queueId":1`, `"queueId":-1`}},
		{"totalQueues", false, []string{`:4`, `:0`}},
		{"not for s", false, []string{`"s"`, `"other"`}},
	} {
		for _, force := range []bool{false, true} {
			table, _ := fresh(t)
			if err := table.UpdateStatic(config("s"), detail(t), false); err != nil {
				t.Fatal(err)
			}
			before := table.Version()
			err := table.UpdateStatic(config("s"), detail(t, tt.change...), force)
			if accepted := tt.want == "" || force && tt.forcible; accepted != (err == nil) || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%q, force %t: got %v, want %q", tt.change, force, err, tt.want)
			}
			if changed := err == nil && tt.change != nil; !isStatic(table) || changed != (table.Version() != before) {
				t.Errorf("%q, force %t: queue 3 is led: %t; version %v after %v", tt.change, force, isStatic(table), table.Version(), before)
			}
		}
	}
}

func TestMappingsChangeHands(t *testing.T) {
	dir := t.TempDir()
	path, mappings := filepath.Join(dir, "topics.json"), filepath.Join(dir, "topicQueueMapping.json")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	asApache := func(dir string) string {
		path := filepath.Join(dir, "topics.json")
		check(os.WriteFile(path, []byte(`{"topicConfigTable":{"s":{"topicName":"s"}}}`), 0o600))
		return path
	}
	asApache(dir)
	check(os.WriteFile(mappings, []byte(`{"topicQueueMappingInfoMap":{"s":`+staticMapping[:40]), 0o600))
	if _, err := topics.Open(segment.OS(), path, options()); err == nil || !strings.Contains(err.Error(), "static topics") {
		t.Fatalf("with damaged mappings: %v", err)
	}
	check(os.WriteFile(mappings, []byte(`{"topicQueueMappingInfoMap":{"s":`+staticMapping+`}}`), 0o600))
	open(t, path, options())
	table := open(t, path, options())
	if !isStatic(table) {
		t.Fatal("Apache's mapping is not in the table")
	}

	check(table.UpdateStatic(config("s"), detail(t, `"epoch":5`, `"epoch":6`), false))
	check(table.Settle())
	exported, err := os.ReadFile(mappings)
	check(err)
	other := t.TempDir()
	check(os.WriteFile(filepath.Join(other, "topicQueueMapping.json"), exported, 0o600))
	if topic, _ := open(t, asApache(other), options()).Get("s"); topic.Mapping == nil || topic.Mapping.Epoch != 6 {
		t.Errorf("a clean shutdown left %s", exported)
	}

	_, err = table.Delete("s")
	check(err)
	check(table.Update(config("s")))
	if isStatic(open(t, path, options())) {
		t.Error("after a crash, the mapping of a deleted topic is back")
	}
}

func FuzzMapping(f *testing.F) {
	f.Add([]byte(staticMapping), int64(150))
	f.Fuzz(func(t *testing.T, text []byte, offset int64) {
		var d protocol.TopicQueueMappingDetail
		if protocol.UnmarshalRequest(text, &d) != nil {
			return
		}
		table, _ := fresh(t)
		if table.UpdateStatic(config("s"), d, false) != nil {
			return
		}
		topic, _ := table.Get("s")
		for id, physical := range topic.Mapping.Info().CurrIDMap {
			items, err := topic.Mapping.Items(id)
			if back, _ := topic.Mapping.Logical(physical, 0); err != nil || back != id {
				t.Fatalf("queue %d maps back to %d: %v", id, back, err)
			}
			for _, item := range items {
				if at := item.Physical(offset); item.LogicOffset >= 0 && (at < item.StartOffset || item.Logical(at) < item.LogicOffset) {
					t.Errorf("%+v maps %d to %d", item, offset, at)
				}
			}
		}
	})
}

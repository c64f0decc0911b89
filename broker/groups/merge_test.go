package groups_test

import (
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func TestMergeOfATableWithoutTimes(t *testing.T) {
	table, _ := fresh(t)
	disabled, configured := protocol.NewSubscriptionGroupConfig("disabled"), protocol.NewSubscriptionGroupConfig("configured")
	disabled.ConsumeEnable, configured.RetryMaxTimes = false, 3
	table.SetAutoCreate(true)
	_, err := table.Ensure("automatic")
	fixture.Must(t, err, table.Update(disabled, configured))

	other := map[string]protocol.SubscriptionGroupConfig{}
	for _, name := range []string{"new", "automatic", "disabled", "configured", "plain", "illegal name"} {
		config := protocol.NewSubscriptionGroupConfig(name)
		config.ConsumeMessageOrderly = name != "plain"
		other[name] = config
	}
	fixture.Must(t, table.Merge(&protocol.SubscriptionGroupWrapper{SubscriptionGroupTable: other}))
	for name := range other {
		g, exists := table.Get(name)
		if exists != (name != "plain" && name != "illegal name") ||
			exists && (g.ConsumeMessageOrderly == (name == "configured") || g.ConsumeEnable == (name == "disabled")) {
			t.Errorf("the group %q is %+v", name, g)
		}
	}
	version := table.Snapshot().Version
	fixture.Must(t, table.Merge(&protocol.SubscriptionGroupWrapper{SubscriptionGroupTable: other}))
	if table.Snapshot().Version != version {
		t.Error("a second merge has changed the table")
	}
}

// A command deletes a group at one broker after the other.
func TestMergeDoesNotUndoADeletion(t *testing.T) {
	table, _ := fresh(t)
	config := protocol.NewSubscriptionGroupConfig("g")
	config.ConsumeMessageOrderly = true
	fixture.Must(t, table.Update(config))
	other := table.Snapshot()
	_, err := table.Delete("g")
	fixture.Must(t, err, table.Merge(&protocol.SubscriptionGroupWrapper{SubscriptionGroupTable: other.Groups, ChangeTimeTable: other.Changed}))
	if g, exists := table.Get("g"); exists {
		t.Errorf("the deleted group is %+v", g)
	}
}

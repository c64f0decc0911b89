package broker

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// wantRejection checks that a response is an error that names a limit.
func wantRejection(t *testing.T, response *protocol.Command, limit string) {
	t.Helper()
	if response.Err() == nil || !strings.Contains(response.Remark, limit) {
		t.Errorf("response %d %.200q, want an error that names the limit %s", response.Code, response.Remark, limit)
	}
}

func TestAccessRulesAreLimited(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, root, _ := spied(t, nil)
		root.must(protocol.AuthCreateUser, &protocol.UserRequest{Username: "u"}, []byte(`{"password":"secret-of-u"}`))
		set := func(rules, sources int) *protocol.Command {
			entries := make([]protocol.PolicyEntryInfo, rules)
			for i := range entries {
				entries[i] = protocol.PolicyEntryInfo{Resource: fmt.Sprint("Topic:t", i), Actions: []string{"Pub"}, Decision: "Allow"}
			}
			entries[0].SourceIPs = slices.Repeat([]string{"127.0.0.1"}, sources)
			return root.callJSON(protocol.AuthCreateACL, protocol.ACLInfo{Subject: "User:u", Policies: []protocol.PolicyInfo{{Entries: entries}}})
		}
		wantRejection(t, set(4097, 1), "4096")
		wantRejection(t, set(1, 1025), "1024")
		root.want(set(4096, 1024), protocol.Success)
	})
}

func TestForbiddenTopicsOfAGroupAreLimited(t *testing.T) {
	simulate(t, func(t *testing.T) {
		masks := map[string]int32{}
		for i := range 9999 {
			masks[fmt.Sprint("t", i)] = 4
		}
		table, err := protocol.Marshal(protocol.SubscriptionGroupWrapper{
			ForbiddenTable: map[string]map[string]int32{"g": masks}, SubscriptionGroupTable: map[string]protocol.SubscriptionGroupConfig{},
		})
		config := filepath.Join(t.TempDir(), "config")
		if err != nil || os.Mkdir(config, 0o755) != nil || os.WriteFile(filepath.Join(config, groupsFile), table, 0o644) != nil {
			t.Fatal("cannot write the table of groups", err)
		}
		groups := start(t, filepath.Dir(config), nil).broker.groups
		if err := groups.Forbid("g", "last", true); err != nil {
			t.Error(err)
		}
		if err := groups.Forbid("g", "beyond", true); err == nil || !strings.Contains(err.Error(), "10000") {
			t.Errorf("one topic too many: %v", err)
		}
	})
}

func TestQueueDumpIsLimited(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		for range 3 {
			e.want(e.sendBatch("t", 0, batchBody(t, make([]message.Message, 3400)...)), protocol.Success)
		}
		var dump protocol.ConsumeQueueBody
		e.unmarshal(e.must(protocol.QueryConsumeQueue, &protocol.QueryConsumeQueueRequest{Topic: "t", Count: 1 << 30}, nil), &dump)
		if len(dump.QueueData) != 10_000 {
			t.Errorf("%d entries, want 10000", len(dump.QueueData))
		}
	})
}

func TestLagOfAllGroupsIsLimited(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createTopic("t", 1024)
		for i := range 80_000/1024 + 1 {
			e.createGroup(fmt.Sprint("g", i))
			e.want(e.commit("t", fmt.Sprint("g", i), 0, 0), protocol.Success)
		}
		wantRejection(t, e.call(protocol.GetBrokerConsumeStats, &protocol.GetBrokerConsumeStatsRequest{}, nil), "80000")
	})
}

package groups_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

func open(t *testing.T, path string, o groups.Options) *groups.Table {
	t.Helper()
	o.Now = func() time.Time { return time.UnixMilli(1_700_000_000_000) }
	table, err := groups.Open(segment.OS(), path, o)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func fresh(t *testing.T) (*groups.Table, string) {
	path := filepath.Join(t.TempDir(), "subscriptionGroup.json")
	return open(t, path, groups.Options{AutoCreate: true}), path
}

func wantCode(t *testing.T, err error, code protocol.ResponseCode) {
	t.Helper()
	var e *protocol.Error
	if !errors.As(err, &e) || e.Code != code {
		t.Errorf("error %v, want code %v", err, code)
	}
}

func TestGroupsComeToLifeWithApachesDefaults(t *testing.T) {
	table, path := fresh(t)
	g, err := table.Ensure("g")
	if err != nil {
		t.Fatal(err)
	}
	if !g.ConsumeEnable || !g.NotifyConsumerIDsChangedEnable || g.RetryQueueNums != 1 || g.RetryMaxTimes != 16 || g.WhichBrokerWhenConsumeSlowly != 1 {
		t.Errorf("defaults are %+v", g.SubscriptionGroupConfig)
	}
	if _, ok := open(t, path, groups.Options{}).Get("g"); !ok {
		t.Error("the group is gone after a restart")
	}
	if same, err := table.EnsureBytes([]byte("g")); same != g || err != nil {
		t.Errorf("found %p, %v; want %p", same, err, g)
	}
}

func TestAutoCreateOff(t *testing.T) {
	table := open(t, filepath.Join(t.TempDir(), "subscriptionGroup.json"), groups.Options{})
	_, err := table.Ensure("g")
	wantCode(t, err, protocol.SubscriptionGroupNotExist)
	if _, ok := table.Get("g"); ok {
		t.Error("the group was made")
	}
	for _, name := range []string{"TOOLS_CONSUMER", "CID_RMQ_SYS_x"} {
		if _, err := table.Ensure(name); err != nil {
			t.Errorf("system group %s: %v", name, err)
		}
	}
}

func TestIllegalNamesAreRefused(t *testing.T) {
	table, _ := fresh(t)
	before := len(table.Snapshot().Groups)
	for _, name := range []string{"", ".", "..", "../x", "a/b", `a\b`, "a\x00b", "a@b", "naïve", strings.Repeat("x", 121)} {
		_, err := table.Ensure(name)
		wantCode(t, err, protocol.InvalidParameter)
		wantCode(t, table.Update(protocol.NewSubscriptionGroupConfig(name)), protocol.InvalidParameter)
	}
	if n := len(table.Snapshot().Groups); n != before {
		t.Errorf("%d groups were made", n-before)
	}
}

func TestUpdate(t *testing.T) {
	table, path := fresh(t)
	c := protocol.NewSubscriptionGroupConfig("g")
	c.ConsumeEnable = false
	c.RetryMaxTimes = 3
	if err := table.Update(c); err != nil {
		t.Fatal(err)
	}
	before := table.Snapshot().Version
	if err := table.Update(c); err != nil || table.Snapshot().Version != before {
		t.Errorf("the same again: %v, version %v became %v", err, before, table.Snapshot().Version)
	}
	again := open(t, path, groups.Options{})
	if g, ok := again.Get("g"); !ok || g.ConsumeEnable || g.RetryMaxTimes != 3 {
		t.Errorf("after a restart: %+v", g)
	}
	if again.Snapshot().Version != before {
		t.Errorf("version %v became %v", before, again.Snapshot().Version)
	}

	for name, edit := range map[string]func(*protocol.SubscriptionGroupConfig){
		"negative retry queues": func(c *protocol.SubscriptionGroupConfig) { c.RetryQueueNums = -1 },
		"too many retry queues": func(c *protocol.SubscriptionGroupConfig) { c.RetryQueueNums = 1 << 20 },
		"negative retries":      func(c *protocol.SubscriptionGroupConfig) { c.RetryMaxTimes = -2 },
		"unknown attribute":     func(c *protocol.SubscriptionGroupConfig) { c.Attributes = map[string]string{"+x": "y"} },
		"unsigned attribute":    func(c *protocol.SubscriptionGroupConfig) { c.Attributes = map[string]string{"priority.factor": "5"} },
		"large factor":          func(c *protocol.SubscriptionGroupConfig) { c.Attributes = map[string]string{"+priority.factor": "101"} },
		"negative factor":       func(c *protocol.SubscriptionGroupConfig) { c.Attributes = map[string]string{"+priority.factor": "-1"} },
		"malformed factor": func(c *protocol.SubscriptionGroupConfig) {
			c.Attributes = map[string]string{"+priority.factor": "half"}
		},
	} {
		bad := protocol.NewSubscriptionGroupConfig("bad")
		edit(&bad)
		err := table.Update(protocol.NewSubscriptionGroupConfig("good"), bad)
		if err == nil {
			t.Errorf("%s: accepted", name)
		} else {
			wantCode(t, err, protocol.InvalidParameter)
		}
	}
	if _, ok := table.Get("good"); ok {
		t.Error("half of an update happened")
	}
}

func TestDelete(t *testing.T) {
	table, path := fresh(t)
	if _, err := table.Ensure("g"); err != nil {
		t.Fatal(err)
	}
	if existed, err := table.Delete("g"); !existed || err != nil {
		t.Errorf("delete: %v, %v", existed, err)
	}
	if existed, err := table.Delete("g"); existed || err != nil {
		t.Errorf("second delete: %v, %v", existed, err)
	}
	if _, ok := open(t, path, groups.Options{}).Get("g"); ok {
		t.Error("the group is back after a restart")
	}
	_, err := table.Delete("TOOLS_CONSUMER")
	wantCode(t, err, protocol.InvalidParameter)
}

func TestGroupsAreLimited(t *testing.T) {
	table := open(t, filepath.Join(t.TempDir(), "subscriptionGroup.json"), groups.Options{AutoCreate: true, MaxGroups: 9})
	if _, err := table.Ensure("one"); err != nil { // eight are system groups
		t.Fatal(err)
	}
	_, err := table.Ensure("two")
	wantCode(t, err, protocol.SystemError)
	wantCode(t, table.Update(protocol.NewSubscriptionGroupConfig("two")), protocol.SystemError)
	changed := protocol.NewSubscriptionGroupConfig("one")
	changed.ConsumeEnable = false
	if err := table.Update(changed); err != nil {
		t.Errorf("a full table refuses a change: %v", err)
	}
}

// TestLargeTable: changes of a table that is not written whole each time are there
// after a restart, what is forbidden among them.
func TestLargeTable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "subscriptionGroup.json")
	text := `{"forbiddenTable":{"g":{"t":4},"h":{"t":4},"none":{"t":4}},"subscriptionGroupTable":{"g":{},"h":{}}}`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	table := open(t, path, groups.Options{AutoCreate: true})
	many := make([]protocol.SubscriptionGroupConfig, 1500)
	for i := range many {
		many[i] = protocol.NewSubscriptionGroupConfig(fmt.Sprintf("group-%d", i))
	}
	if err := table.Update(many...); err != nil {
		t.Fatal(err)
	}
	changed := protocol.NewSubscriptionGroupConfig("h")
	changed.RetryMaxTimes = 3
	if err := table.Update(changed, protocol.NewSubscriptionGroupConfig("new")); err != nil {
		t.Fatal(err)
	}
	if _, err := table.Delete("g"); err != nil {
		t.Fatal(err)
	}
	if _, ok := table.Get("none"); ok {
		t.Error("what a group must not read has made the group")
	}
	if _, err := table.Ensure("none"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		again := open(t, path, groups.Options{AutoCreate: true})
		if got, want := again.Snapshot(), table.Snapshot(); !reflect.DeepEqual(got, want) {
			t.Errorf("%d groups as of %v became %d as of %v, or others", len(want.Groups), want.Version, len(got.Groups), got.Version)
		}
		if again.ReadForbidden("g", "t") || !again.ReadForbidden("h", "t") || !again.ReadForbidden("none", "t") {
			t.Errorf("forbidden: %v", again.Snapshot().Forbidden)
		}
		if err := table.Settle(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestForbiddenTableIsKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "subscriptionGroup.json")
	text := "{\n\t\"dataVersion\":{\"counter\":9,\"stateVersion\":0,\"timestamp\":5},\n" +
		"\t\"forbiddenTable\":{\"g\":{\"closed\":4,\"open\":0}},\n" +
		"\t\"subscriptionGroupTable\":{\"g\":{\"groupName\":\"g\",\"retryMaxTimes\":5},\"a/b\":{}}\n}"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	table := open(t, path, groups.Options{AutoCreate: true})
	if g, ok := table.Get("g"); !ok || g.RetryMaxTimes != 5 || !g.ConsumeEnable {
		t.Errorf("g is %+v", g)
	}
	if _, ok := table.Get("a/b"); ok {
		t.Error("an illegal name is served")
	}
	if _, err := table.Ensure("h"); err != nil { // writes the file
		t.Fatal(err)
	}
	table = open(t, path, groups.Options{})
	if !table.ReadForbidden("g", "closed") || table.ReadForbidden("g", "open") || table.ReadForbidden("h", "closed") {
		t.Errorf("forbidden: %v", table.Snapshot().Forbidden)
	}
	if _, err := table.Delete("g"); err != nil {
		t.Fatal(err)
	}
	if table.ReadForbidden("g", "closed") {
		t.Error("a deleted group leaves its forbidden topics to the next of its name")
	}
}

func TestOpenSetsALostTableAside(t *testing.T) {
	_, path := fresh(t)
	for _, name := range []string{path, path + ".bak"} {
		if err := os.WriteFile(name, []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, err := groups.Open(segment.OS(), path, groups.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if aside, _ := filepath.Glob(path + "*.damaged-*"); len(aside) == 0 {
		t.Error("the damaged file is gone")
	}
}

func TestEnsureBytesDoesNotAllocate(t *testing.T) {
	table, _ := fresh(t)
	name := []byte("TOOLS_CONSUMER")
	if n := testing.AllocsPerRun(100, func() {
		if _, err := table.EnsureBytes(name); err != nil {
			t.Fatal(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

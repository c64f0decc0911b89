package access

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
)

func TestRulesWithoutEffectGetAWarning(t *testing.T) {
	split := func(rules string) []string { return strings.FieldsFunc(rules, func(r rune) bool { return r == ';' }) }
	for _, tt := range []struct{ had, added, want string }{
		{"", "Allow Topic:orders* Pub,Sub;Allow Group:billing Pub,Sub", ""},
		{"", "Allow Cluster:Default* All;Allow * All", "adds nothing"},
		{"", "Allow Cluster:DefaultCluster Get;Allow Topic:a All", ""},
		{"Allow Topic:* Pub,Sub", "Deny Topic:prices Pub", ""},
		{"Deny * All", "Allow Topic:a Pub", ""},
		{"Allow Topic:* Pub,Sub;Allow Topic:prices Sub", "Allow Group:g Sub", ""},
		{"Allow Topic:orders Sub", "Allow Topic:%DLQ%billing Sub", ""},
		{"", "Allow Cluster:DefaultCluster Pub", "pub has no effect on Cluster:DefaultCluster"},
		{"", "Allow Group:g Pub", "pub has no effect on Group:g"},
		{"", "Allow Topic:a Pub,List", "list has no effect"},
		{"", "Allow Cluster:Other* Get", "cluster is DefaultCluster"},
		{"", "Deny Topic:%RETRY%g All", "follows the rules of its group"},
		{"", "Deny Topic:TBW102 Pub", "no effect on new topics"},
		{"", "Allow Topic:%DLQ%* Sub", "the topic that it comes from"},
		{"Allow Topic:* Pub,Sub", "Allow Topic:prices Sub", "Topic:* still allows pub on Topic:prices"},
		{"Allow Topic:prices* Sub", "Allow * Pub", "* still allows pub on Topic:prices*"},
		{"Allow Topic:* Pub", "Allow Topic:a Pub 10.0.0.0/8", "from other addresses"},
		{"Allow Topic:* Pub", "Allow Topic:a Pub", "Topic:* stays in force"},
		{"Allow Topic:a Pub", "Deny Topic:* All", "does not cover Topic:a"},
	} {
		added := book(t, split(tt.added))
		got := ruleWarnings(guarded, "DefaultCluster", &user{name: "u", rules: book(t, split(tt.had)).with(added)}, added).remark()
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%q after %q: warning %q, want %q", tt.added, tt.had, got, tt.want)
		}
	}
}

func TestRulesThatNobodyAsksGetAWarning(t *testing.T) {
	added := book(t, []string{"Deny Topic:a All"})
	for _, tt := range []struct {
		s    Settings
		u    user
		want string
	}{
		{Settings{}, user{}, "access.authorization"}, {Settings{Authentication: true}, user{}, "access.authorization"},
		{guarded, user{super: true}, "super user"}, {guarded, user{disabled: true}, "disabled"},
	} {
		if got := ruleWarnings(tt.s, "c", &tt.u, added).remark(); !strings.Contains(got, tt.want) {
			t.Errorf("warning %q, want %q", got, tt.want)
		}
	}
}

func TestDenialOfSendingLeavesTheRoute(t *testing.T) {
	o := open(t, t.TempDir(), guarded)
	admin, app := o.as(root.Name, root.Password), o.as("app", "s")
	admin.createUser("app", "s", "")
	admin.allow("app", "Allow Topic:* Pub,Sub", "Deny Topic:prices Pub", "Deny Topic:audit Sub", "Deny Topic:secret All")
	app.refused(protocol.SendMessage, send("prices"), nil, protocol.NoPermission, "Topic:prices")
	app.must(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "prices"}, nil, nil)
	app.must(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "audit"}, nil, nil)
	app.refused(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: "secret"}, nil, protocol.NoPermission, "Topic:secret")
}

// BenchmarkRules is the cost of one check that no exact rule decides.
func BenchmarkRules(b *testing.B) {
	for _, n := range []int{2, maxRules} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			texts := []string{"Allow Topic:* Sub"}
			for i := range n - 1 {
				texts = append(texts, fmt.Sprintf("Deny Topic:d%04d* Sub", i))
			}
			rules, name := book(b, texts), []byte("readings")
			for b.Loop() {
				rules.allows(rights.Topic, name, rights.Sub, netip.Addr{})
			}
		})
	}
}

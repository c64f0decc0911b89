package access

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/identity"
)

func withEdges(edges ...string) *Control {
	rows := edgeChanges{}
	for _, edge := range edges {
		rows[edge] = &edgeRow{Hosts: []enrollment{{Receive: edge + "-in"}}}
	}
	c := newControl(Options{})
	c.useEdges(readOnlyEdges(rows))
	return c
}

func TestEachDefaultGroupHasOneEdge(t *testing.T) {
	long := strings.Repeat("x", 60)
	edges := []string{"shop", "shop-7", "shop-70", "a.b", "a_b", "a_b-in", "a.b_c", "a_b.c", "a.b.c", "-", "_", ".", "Shop", "sluice", long, long + ".y"}
	c := withEdges(edges...)
	for _, edge := range edges {
		for _, downlink := range []string{"in", "new-prices", "deadbeef", "x-deadbeef"} {
			group := identity.DownlinkGroup(edge, downlink)
			for _, asker := range append(edges, "") {
				if got := c.groupOwner(group, asker); got != edge {
					t.Errorf("asked by %q, %s is of %q, want %q", asker, group, got, edge)
				}
			}
		}
	}
	for _, tt := range []struct{ group, asker, want string }{
		{"sluice-shop-7-in", "shop", "shop-7"},
		{"sluice-shop-7-x-in", "shop-7-x", "shop-7-x"}, // unknown to this server
		{identity.DownlinkGroup("p.q", "in"), "p.q", "p.q"},
		{identity.DownlinkGroup(long+".y", long), "", long + ".y"},
		{identity.DownlinkGroup("shop", "prix d'été"), "", "shop"},
		{"sluice-p_q-in", "p.q", ""},
		{"sluice-shop", "shop", ""},
		{"sluice-", "", ""},
		{"sluice--in", "", ""},
		{"shop-in", "shop", ""},
	} {
		if got := c.groupOwner(tt.group, tt.asker); got != tt.want {
			t.Errorf("asked by %q, %s is of %q, want %q", tt.asker, tt.group, got, tt.want)
		}
	}
}

func FuzzGroupOwner(f *testing.F) {
	f.Add("sluice-a_b-in-0123abcd", "a.b")
	c := withEdges("a", "a.b", "a_b")
	f.Fuzz(func(t *testing.T, group, asker string) {
		if owner := c.groupOwner(group, asker); owner != "" && !strings.HasPrefix(group, groupPrefix+undotted(owner)+"-") {
			t.Errorf("%q is of %q", group, owner)
		}
	})
}

func TestTopicsOfAnEdge(t *testing.T) {
	c := withEdges("a", "a1", "b")
	for _, tt := range []struct{ pattern, sends, receives, neither string }{
		{"*", "orders %LMQ%x", "orders %LMQ%x commands commands-a commands-later a-in b-in", "commands-b TBW102 rmq_sys_wheel_timer %RETRY%g %DLQ%g"},
		{"orders", "orders", "orders", "orders2 order"},
		{"c*", "cars", "cars commands commands-a commands-later", "commands-b"},
		{"commands-*", "commands-a commands-b", "commands-a", "commands"},
		{"commands-a*", "commands-a commands-a1", "commands-a", "commands-b"},
		{"commands-b", "commands-b", "commands-b", "commands"},
		{"b*", "bikes", "bikes b-in", ""},
		{"", "", "", "orders"},
	} {
		sender, receiver := newRole(c, "a", []string{tt.pattern}, nil), newRole(c, "a", nil, []string{tt.pattern})
		has := func(list, topic string) bool { return strings.Contains(" "+list+" ", " "+topic+" ") }
		tt.sends += " SLUICE_GAPS RMQ_SYS_TRACE_TOPIC"
		for topic := range strings.FieldsSeq(tt.sends + " " + tt.receives + " " + tt.neither) {
			if sends, receives := sender.maySend(topic), receiver.mayReceive(topic); sends != has(tt.sends, topic) || receives != has(tt.receives, topic) {
				t.Errorf("with %q, %s: sends %v, receives %v", tt.pattern, topic, sends, receives)
			}
		}
	}
}

func TestDecisionsAboutAnEdgeDoNotAllocate(t *testing.T) {
	c := withEdges("a", "b")
	id, topic, tag := &enroll.Identity{Edge: "a", Send: []string{"*"}, Receive: []string{"a-in"}}, []byte("commands"), []byte("b")
	if n := testing.AllocsPerRun(10, func() {
		if !c.roleOf(id).maySend("orders") || !c.isForAnother("a", topic, tag) {
			t.Error("wrong decision")
		}
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

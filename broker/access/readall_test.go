package access

import (
	"net/netip"
	"strings"
	"testing"
)

func TestOneUnreadableTopicDeniesReadingAll(t *testing.T) {
	o := open(t, t.TempDir(), Settings{Authentication: true, Authorization: true, Supers: []Login{{"root", "root-secret"}}})
	root := o.as("root", "root-secret")
	for i, c := range []struct {
		rules string
		want  bool
	}{
		{"Allow Cluster:* Get", false},
		{"Allow Topic:orders* Sub", false},
		{"Allow Topic:* Pub", false},
		{"Allow Topic:* Sub 10.9.0.0/16", false},
		{"Allow Topic:* Sub; Deny Topic:pay Sub", false},
		{"Allow * All; Deny Topic:pay* All; Allow Topic:pay Sub", false},
		{"Allow Topic:* Sub; Deny Topic:pay Pub; Deny Group:* Sub", true},
		{"Allow * Get", true},
	} {
		name := "user" + strings.Repeat("x", i)
		root.createUser(name, "a-password", "Normal")
		root.allow(name, strings.Split(c.rules, ";")...)
		if got := o.MayReadAll(name, netip.MustParseAddr("10.0.0.1")); got != c.want {
			t.Errorf("%s gives %t", c.rules, got)
		}
	}
}

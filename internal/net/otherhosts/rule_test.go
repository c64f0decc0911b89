package otherhosts

import (
	"net/netip"
	"testing"
)

func TestWhoIsOnThisHost(t *testing.T) {
	for _, tt := range []struct {
		remote, local string
		want          bool
	}{
		{"127.0.0.1", "127.0.0.1", true}, {"::1", "::1", true}, {"10.0.0.5", "10.0.0.5", true},
		{"10.0.0.6", "10.0.0.5", false}, {"172.17.0.1", "172.17.0.2", false},
	} {
		if got := IsNear(netip.MustParseAddr(tt.remote), netip.MustParseAddr(tt.local)); got != tt.want {
			t.Errorf("%s to %s is near: %t, want %t", tt.remote, tt.local, got, tt.want)
		}
	}
	if IsNear(netip.Addr{}, netip.Addr{}) {
		t.Error("a connection without addresses is taken for one of this host")
	}
}

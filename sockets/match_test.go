package sockets_test

import (
	"net/netip"
	"testing"

	"github.com/sluicemq/sluice/sockets"
)

func TestIndexOfFollowsHostNames(t *testing.T) {
	addresses := []string{"", "unix:/a", "localhost:1", "localhost:2", "127.0.0.1:2", "[::1]:3"}
	for want, index := range map[string]int{"127.0.0.1:1": 2, "127.0.0.1:2": 4, "[::1]:3": 5, "192.0.2.1:1": -1, "127.0.0.1:3": -1} {
		if got := sockets.IndexOf(t.Context(), addresses, netip.MustParseAddrPort(want)); got != index {
			t.Errorf("%s has the index %d, want %d", want, got, index)
		}
	}
}

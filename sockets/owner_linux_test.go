package sockets

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOwnerOfAConnection(t *testing.T) {
	for _, c := range []struct{ network, address string }{
		{"tcp", "127.0.0.1:0"},
		{"unix", filepath.Join(t.TempDir(), "s")},
	} {
		l, err := net.Listen(c.network, c.address)
		if err != nil {
			t.Fatal(err)
		}
		client, dialErr := net.Dial(c.network, l.Addr().String())
		server, acceptErr := l.Accept()
		if err := errors.Join(dialErr, acceptErr, l.Close()); err != nil {
			t.Fatal(err)
		}
		if got, err := OwnerOf(server); err != nil || got != uint32(os.Geteuid()) {
			t.Errorf("%s: got user %d and %v, want %d", c.network, got, err, os.Geteuid())
		}
		_ = client.Close()
		// The kernel shows a closed socket as root's, and its request may still be unread.
		if got, err := OwnerOf(server); c.network == "tcp" && !errors.Is(err, errNoOwner) {
			t.Errorf("after the client has closed, got user %d and %v, want %v", got, err, errNoOwner)
		}
		_ = server.Close()
	}
}

func FuzzFindOwner(f *testing.F) {
	from, to := netip.MustParseAddrPort("127.0.0.127:40000"), netip.MustParseAddrPort("127.1.1.127:9800")
	row := func(local, remote, user, inode string) string {
		return strings.Join([]string{"0:", local, remote, "01 0:0 00:0 0", user, "0", inode, "1\n"}, " ")
	}
	const client, server = "7F00007F:9C40", "7F01017F:2648"
	for table, want := range map[string]uint32{
		row(server, client, "0", "5") + row(client, server, "1000", "6"): 1000,
		row(procForms(from)[1], procForms(to)[1], "1000", "6"):           1000,
		row(client, "7F01017F:0016", "0", "6"):                           Unknown,
		row(client, server, "0", "0"):                                    Unknown,
	} {
		f.Add(table)
		if got := findOwner(strings.NewReader(table), from, to); got != want {
			f.Errorf("got user %d in %q, want %d", got, table, want)
		}
	}
	f.Fuzz(func(t *testing.T, table string) {
		if got := findOwner(strings.NewReader(table), from, to); got != Unknown && !strings.Contains(table, ":9C40") {
			t.Errorf("got user %d in a table without the socket", got)
		}
	})
}

package clients_test

import (
	"testing"

	"github.com/sluicemq/sluice/broker/clients"
)

func FuzzAddress(f *testing.F) {
	f.Add("", "172.17.0.2@DEFAULT")
	f.Add("a/b\x01", "c/d")
	f.Add("", clients.Address("teller", "id"))
	f.Fuzz(func(t *testing.T, user, id string) {
		if gotUser, gotID := clients.SplitAddress(clients.Address(user, id)); gotUser != user || gotID != id {
			t.Errorf("got %q and %q, want %q and %q", gotUser, gotID, user, id)
		}
	})
}

func TestUsersWithOneClientIDAreReachedApart(t *testing.T) {
	table := clients.New(clients.Options{})
	register := func(conn uint64, user, id string) {
		t.Helper()
		if _, err := table.Heartbeat(newConn(conn), clients.Client{User: user}, produce(id, "p"), 0); err != nil {
			t.Fatal(err)
		}
	}
	want := func(address string, conn uint64) {
		t.Helper()
		if c, ok := table.Reach(address); ok != (conn != 0) || ok && c.ID() != conn {
			t.Errorf("%s reaches %v, want connection %d", address, c, conn)
		}
	}
	teller := clients.Address("teller", "id")
	register(1, "guest", "id")
	register(2, "guest", teller)
	register(3, "", teller)
	want(teller, 0)
	want("id", 1)
	register(4, "teller", "id")
	register(5, "guest", "id")
	want(teller, 4)
	want(clients.Address("guest", "id"), 5)
	want(clients.Address("guest", teller), 2)
	want("id", 0)
}

package clients_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/protocol"
)

// TestRepeatedHeartbeats: a heartbeat is known again until something happens that it would
// have to be read for.
func TestRepeatedHeartbeats(t *testing.T) {
	const sum = 7
	data := heartbeat("c1", consumer("g", sub("t", "a", 1)))
	data.ProducerDataSet = []protocol.ProducerData{{GroupName: "p"}}
	for what, c := range map[string]struct {
		happens func(t *testing.T, table *clients.Table, one *fakeConn)
		known   bool
	}{
		"nothing": {func(*testing.T, *clients.Table, *fakeConn) {}, true},
		"a change in another group": {func(t *testing.T, table *clients.Table, _ *fakeConn) {
			beat(t, table, newConn(2), heartbeat("c2", consumer("h", sub("t", "*", 1))))
		}, true},
		"the same again": {func(t *testing.T, table *clients.Table, one *fakeConn) {
			if _, err := table.Heartbeat(one, java, data, sum); err != nil {
				t.Error(err)
			}
		}, true},
		"a new member": {func(t *testing.T, table *clients.Table, _ *fakeConn) {
			beat(t, table, newConn(2), heartbeat("c2", consumer("g", sub("t", "a", 1))))
		}, false},
		"another subscription": {func(t *testing.T, table *clients.Table, one *fakeConn) {
			beat(t, table, one, heartbeat("c1", consumer("g", sub("t", "b", 2))))
		}, false},
		"another model": {func(t *testing.T, table *clients.Table, one *fakeConn) {
			hb := heartbeat("c1", consumer("g", sub("t", "a", 1)))
			hb.ConsumerDataSet[0].MessageModel = protocol.Broadcasting
			beat(t, table, one, hb)
		}, false},
		"consumer left":    {func(_ *testing.T, table *clients.Table, one *fakeConn) { table.Unregister(one, "", "g") }, false},
		"producer left":    {func(_ *testing.T, table *clients.Table, one *fakeConn) { table.Unregister(one, "p", "") }, false},
		"connection ended": {func(_ *testing.T, table *clients.Table, one *fakeConn) { one.end(table) }, false},
	} {
		t.Run(what, func(t *testing.T) {
			table, one := clients.New(clients.Options{}), newConn(1)
			if _, _, ok := table.Repeat(one, sum); ok {
				t.Error("the first is known")
			}
			if _, err := table.Heartbeat(one, java, data, sum); err != nil {
				t.Fatal(err)
			}
			c.happens(t, table, one)
			before := table.Stats()
			groups, subChange, ok := table.Repeat(one, sum)
			if ok != c.known || ok && (fmt.Sprint(groups) != "[g]" || !subChange) {
				t.Errorf("known %v, groups %s, sub change %v", ok, groups, subChange)
			}
			if _, _, ok := table.Repeat(one, sum+1); ok {
				t.Error("another heartbeat is known")
			}
			if after := table.Stats(); after != before {
				t.Errorf("%+v has become %+v", before, after)
			}
		})
	}
}

// A heartbeat V2 that was answered that subscriptions are wanted must be read when it comes
// again: the next answer is another.
func TestOneTimeAnswersAreNotRepeated(t *testing.T) {
	table, one := clients.New(clients.Options{}), newConn(1)
	for i, fingerprint := range []int32{5, 6, 6} {
		data := heartbeat("c1", consumer("g", sub("t", "a", 1)))
		data.HeartbeatFingerprint = fingerprint
		sum := uint64(fingerprint)
		if _, _, ok := table.Repeat(one, sum); ok {
			t.Errorf("step %d is known", i)
		}
		subChange, err := table.Heartbeat(one, java, data, sum)
		if err != nil || subChange != (i == 1) {
			t.Errorf("step %d: sub change %v, %v", i, subChange, err)
		}
	}
	if _, subChange, ok := table.Repeat(one, 6); !ok || subChange {
		t.Errorf("known %v, sub change %v", ok, subChange)
	}
}

// Repeated heartbeats keep a client registered.
func TestRepeatedHeartbeatsAreSignsOfLife(t *testing.T) {
	running(t, clients.Options{}, func(t *testing.T, table *clients.Table) {
		one := newConn(1)
		if _, err := table.Heartbeat(one, java, heartbeat("c1", consumer("g", sub("t", "a", 1))), 7); err != nil {
			t.Fatal(err)
		}
		for range 10 {
			time.Sleep(30 * time.Second)
			if _, _, ok := table.Repeat(one, 7); !ok {
				t.Fatal("not known")
			}
		}
		if one.isClosed() {
			t.Error("closed")
		}
	})
}

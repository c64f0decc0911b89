package namesrv

import "testing"

// The registrations that would end a role are lost here, as when the name server is unreachable at that moment.
func TestAnAddressChangesBetweenMasterAndSlave(t *testing.T) {
	rt, conn := NewRouteTable(RouteOptions{}), &fakeConn{id: 1}
	serving, waiting := master(conn), master(conn)
	serving.Complete, serving.Sum, waiting.ID = true, 42, 1000
	mustRegister(t, rt, slave(&fakeConn{id: 2}))
	mustRegister(t, rt, serving)
	mustRegister(t, rt, waiting)
	wantRoute(t, rt, "t1", "broker-a 4 perm 6, map[1:10.0.0.2:10911 1000:10.0.0.1:10911]")

	if rt.Repeat(serving.Cluster, serving.Name, serving.Addr, serving.Sum, conn, at) {
		t.Error("the master's registration counts as a repetition although its address is a slave's")
	}
	mustRegister(t, rt, serving)
	wantRoute(t, rt, "t1", "broker-a 4 perm 6, map[0:10.0.0.1:10911 1:10.0.0.2:10911]")

	promoted := slave(&fakeConn{id: 3})
	promoted.ID, promoted.Version.StateVersion = 0, 1
	mustRegister(t, rt, promoted)
	if res := mustRegister(t, rt, serving); !res.Conflict {
		t.Errorf("deposed master: %+v", res)
	}
	rt.ConnClosed(&fakeConn{id: 2})
	if res := mustRegister(t, rt, waiting); res.HAAddr != promoted.HAAddr {
		t.Errorf("the demoted master is told %+v", res)
	}
	wantRoute(t, rt, "t1", "broker-a 4 perm 6, map[0:10.0.0.2:10911 1000:10.0.0.1:10911]")
}

func TestADeposedMasterChangesNothing(t *testing.T) {
	rt := NewRouteTable(RouteOptions{})
	old, successor := master(&fakeConn{id: 1}), slave(&fakeConn{id: 3})
	old.Version.StateVersion, successor.ID, successor.Version.StateVersion = 1, 0, 2
	mustRegister(t, rt, old)
	mustRegister(t, rt, successor)
	const alone = "broker-a 4 perm 6, map[0:10.0.0.2:10911]"
	wantRoute(t, rt, "t1", alone)

	rt.Unregister(Unregistration{Cluster: old.Cluster, Name: old.Name, Addr: old.Addr, Conn: old.Conn})
	rt.ConnClosed(old.Conn)
	mustRegister(t, rt, slave(&fakeConn{id: 2})) // the successor's last registration as a slave, delayed
	wantRoute(t, rt, "t1", alone)

	standby := master(&fakeConn{id: 4})
	standby.ID, standby.Version.StateVersion = 7, 1
	mustRegister(t, rt, standby)
	wantRoute(t, rt, "t1", "broker-a 4 perm 6, map[0:10.0.0.2:10911 7:10.0.0.1:10911]")

	rt.ConnClosed(successor.Conn)
	if res := mustRegister(t, rt, old); !res.Conflict || len(rt.Members(old.Name)) > 0 {
		t.Errorf("after the successor has left: %+v, members %v", res, rt.Members(old.Name))
	}
	successor.Version.StateVersion = 0 // its replication has been turned off
	mustRegister(t, rt, successor)
	wantRoute(t, rt, "t1", alone)
}

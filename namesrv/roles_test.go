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

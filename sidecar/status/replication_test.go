package status

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

func TestStandbyReportsItsReplicaAndNoBacklog(t *testing.T) {
	for _, tt := range []struct {
		replica replica.Status
		verdict storestatus.Verdict
		shown   string
	}{
		{replica.Status{Role: replica.Slave, State: replica.Following, Term: 3, InSync: true}, storestatus.Standby, "Replica  slave, following, term 3, in sync, lag 0 B"},
		{replica.Status{Role: replica.Slave, State: replica.CatchingUp, LagBytes: 2048}, storestatus.Refusing, "not in sync, lag 2 KiB"},
		{replica.Status{Role: replica.Slave, State: replica.Stopped, Problem: "diverged"}, storestatus.Refusing, "diverged"},
		{replica.Status{Role: replica.Master, State: replica.Waiting, InSyncReplicas: 1, MinInSync: 2,
			Slaves: []replica.SlaveStatus{{ID: 2, Address: "b:1"}}}, storestatus.Refusing, "slave 2 at b:1 is not connected"},
		{replica.Status{Role: replica.Slave, State: replica.Following, Controllers: &replica.ControllerStatus{Configured: 3, Connected: 2, Leader: "a:1"}},
			storestatus.Standby, "lag 0 B, 2 of 3 controllers\n"},
		// The replica may be ahead of the node, which has yet to switch to the sidecar.
		{replica.Status{Role: replica.Master, State: replica.Serving, InSyncReplicas: 2, MinInSync: 2}, storestatus.Refusing, "2 in sync (at least 2)"},
	} {
		from := routestatus.Sources{Replication: func() replica.Status { return tt.replica }}
		m := New(routestatus.NewStandby(from, func() spool.Stats { return spool.Stats{} }), Sources{})
		r := m.Report()
		screen := new(View).Render(r)
		if r.Status != tt.verdict || !strings.Contains(screen, tt.shown) || strings.Contains(screen, "Backlog") {
			t.Errorf("want %s and %q, got\n%s", tt.verdict, tt.shown, screen)
		}
		if m.Ready() == nil || m.Progressing() != nil || r.Drained() {
			t.Errorf("%s: ready: %v; progressing: %v; drained: %v", tt.replica.State, m.Ready(), m.Progressing(), r.Drained())
		}
	}
}

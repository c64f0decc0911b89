package main

import (
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
)

func healthyController() *controller.Status {
	member := func(id int64, address string) election.Member {
		return election.Member{Copy: election.Copy{ID: id}, Address: address}
	}
	return &controller.Status{
		ID: "c2", State: controller.Follower, Leader: "c1",
		Voters: []controller.Voter{{ID: "c1", Address: "a:9", AdminAddress: "a:8", Leader: true, Reachable: true}, {ID: "c2", Address: "b:9", Reachable: true}},
		Groups: []election.GroupStatus{{Group: "g", Term: 3, Replicas: []election.ReplicaStatus{
			{Member: member(1, "a:2"), Master: true, InSync: true, Alive: true, End: 70}, {Member: member(2, "b:2")},
		}}},
	}
}

func TestControllerStatus(t *testing.T) {
	for name, tt := range map[string]struct {
		change       func(*controller.Status)
		verdict, has string
	}{
		"healthy":   {func(*controller.Status) {}, "ok", "c1 a:9 a:8 yes yes - c2 b:9 - no yes - GROUP"},
		"no groups": {func(s *controller.Status) { s.Groups = s.Groups[:0] }, "ok", "No replica"},
		"no leader": {func(s *controller.Status) { s.Leader, s.Problem = "", fromPeer }, "refusing", "Raft leader: none"},
		"voter down": {func(s *controller.Status) {
			s.Voters[0] = controller.Voter{ID: fromPeer, Address: fromPeer, AdminAddress: fromPeer, Problem: fromPeer}
		}, "degraded", "1 of 2 voters reachable"},
		"no master": {func(s *controller.Status) { s.Groups[0].Group, s.Groups[0].Problem = fromPeer, fromPeer }, "degraded", "has no master: bad"},
		"group down": {func(s *controller.Status) {
			s.Groups[0].Problem, s.Groups[0].Replicas = "down", s.Groups[0].Replicas[1:]
		}, "ok", "g 3 2 b:2 slave no no - g has no master: down"},
	} {
		t.Run(name, func(t *testing.T) {
			s, code := healthyController(), exitFailure
			if tt.change(s); tt.verdict == "ok" {
				code = exitOK
			}
			m := monitor.New()
			m.Sources.Controller = func() controller.Status { return *s }
			sluice := serveControl(t, map[string]func(*http.Request) (any, error){
				"GET " + controller.StatusRoute: respondWith(s), "GET /v1/status": respondWith(m.Report()),
			})
			for _, line := range []string{"controller status", "status --check"} {
				r := sluice(line)
				if r.want(t, code, tt.has); strings.ContainsAny(r.out+r.err, "\x1b\u202e") || strings.Contains(r.out+r.err, "\nProblem forged") {
					t.Errorf("%s prints a peer's control characters: %+q", line, r.out+r.err)
				}
			}
			sluice("status").want(t, exitOK, "Status "+tt.verdict+" (controller)")
			sluice("status --json").want(t, exitOK, `"status": "`+tt.verdict+`"`, `"controller": {`)
			var decoded controller.Status
			if r := sluice("controller status --json"); json.Unmarshal([]byte(r.out), &decoded) != nil || !reflect.DeepEqual(&decoded, s) || r.code != code {
				t.Errorf("exit %d, %s", r.code, r.out)
			}
		})
	}
}

func TestUninitializedControllerShowsNoGroups(t *testing.T) {
	s := healthyController()
	s.State, s.Leader, s.Groups[0].Problem = controller.Uninitialized, "", "no record"
	r := serveControl(t, map[string]func(*http.Request) (any, error){"GET " + controller.StatusRoute: respondWith(s)})("controller status")
	if r.want(t, exitFailure, "uninitialized"); strings.Contains(r.out, "GROUP") || strings.Contains(r.out, "no master") {
		t.Errorf("it describes groups without having their records:\n%s", r.out)
	}
}

func TestControllerInitAndReplace(t *testing.T) {
	sluice := serveControl(t, map[string]func(*http.Request) (any, error){
		"POST " + controller.InitRoute: respondWith(healthyController()),
		"POST " + controller.ReplaceRoute: func(r *http.Request) (any, error) {
			return nil, control.Errorf(http.StatusConflict, "<%s> <%s>\x1b!", r.URL.Query().Get("id"), r.URL.Query().Get("address"))
		},
	})
	sluice("controller init").want(t, exitOK, "c2, follower; Raft leader: c1; 2 of 2 voters reachable")
	sluice("controller replace c&3").want(t, exitFailure, `<c&3> <>\x1b!`)
	sluice("controller replace c3 [::1]:9879").want(t, exitFailure, "<c3> <[::1]:9879>")
	sluice("controller replace c3 host").want(t, exitUsage, "not a peer address")
	sluice("controller replace").want(t, exitUsage, "replace ID")
	sluice("controller status").want(t, exitFailure, "is no controller")
}

func TestStatusOfAnAutomaticReplica(t *testing.T) {
	slave := replica.Status{
		Role: replica.Slave, Configured: replica.Auto, State: replica.Following, InSync: true, Promotable: true,
		Controllers: &replica.ControllerStatus{Configured: 3, Connected: 2, Leader: "a:9"},
	}
	leaderless := healthyController()
	leaderless.Leader, leaderless.Problem = "", "no quorum"
	sluice := serveControl(t, map[string]func(*http.Request) (any, error){"GET " + replica.StatusRoute: respondWith(slave)})
	sluice("replica status").want(t, exitOK, "slave (auto), following", "Promote automatic", "2 of 3 controllers connected; Raft leader: a:9")

	parts := monitor.Sources{Broker: brokerSource(slave), Controller: func() controller.Status { return *healthyController() }}
	serveMonitor(t, parts)("status --check").want(t, exitOK, "Status standby (broker, controller)", "Voter c2, follower")
	parts.Controller = func() controller.Status { return *leaderless }
	serveMonitor(t, parts)("status --check").want(t, exitFailure, "Status degraded (broker, controller)", "degraded: controller: no quorum")
}

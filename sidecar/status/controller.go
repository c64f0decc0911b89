package status

import (
	"net/http"
)

// A Controller is what metrics and probes need to know about a controller.
type Controller struct {
	// Leader is true on the Raft leader.
	Leader bool
	// NoLeader says why the controller knows no Raft leader. It is nil while there is one.
	NoLeader error
	// Voters is the size of the Raft cluster, and Reachable the number of voters that respond, this one included.
	Voters, Reachable int
	// Groups is the number of replica groups, and Masterless the number of those without a master.
	Groups, Masterless int
}

// MountController serves GET /metrics and GET /readyz for a controller, which is ready while it knows a Raft leader.
func MountController(mux *http.ServeMux, read func() Controller) {
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) { answerReady(w, read().NoLeader) })
	mux.Handle("GET /metrics", metricsHandler(func() (collector, []Lane) { return read().collect, nil }))
}

func (c Controller) collect(s series) {
	s.flag("controller_is_leader", c.Leader, "1 on the Raft leader.")
	s.flag("controller_has_leader", c.NoLeader == nil, "1 while the controller knows a Raft leader. Without one there is no fail-over.")
	s.count("controller_voters", int64(c.Voters), "Voters in the controllers' Raft cluster.")
	s.count("controller_voters_reachable", int64(c.Reachable), "Voters that respond to this controller, itself included.")
	s.count("controller_groups", int64(c.Groups), "Replica groups that the controller knows.")
	s.count("controller_groups_without_master", int64(c.Masterless), "Replica groups whose master is lost or not yet elected.")
}

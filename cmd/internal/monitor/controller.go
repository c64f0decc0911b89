package monitor

import (
	"cmp"
	"slices"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/metrics"
)

// The problems of a controller.
var (
	// noRaftLeader is reported when the controllers cannot elect a master, because they have no majority.
	noRaftLeader = health.Kind{Code: "controller-no-leader", Severity: health.Refusing,
		Fix: "Start a majority of the voters and check their links. 'sluice controller status' shows each."}
	// controllerMembership is reported when a controller cannot take part in elections.
	controllerMembership = health.Kind{Code: "controller-membership", Severity: health.Degraded,
		Fix: "Do what the status says. 'sluice controller status' shows each voter."}
	// voterUnreachable is reported when another controller does not respond.
	voterUnreachable = health.Kind{Code: "voter-unreachable", Severity: health.Degraded, Fix: "Start it before a second one fails."}
	// groupWithoutMaster is reported when a replica group has no master.
	groupWithoutMaster = health.Kind{Code: "group-without-master", Severity: health.Degraded,
		Fix: "Start the replicas that the status names. 'sluice replica promote --force' elects another, without the messages that it lacks."}
)

// ControllerProblems returns the problems in a controller's view. A group whose replicas are all down does not
// count, because it may have been retired.
func ControllerProblems(s *controller.Status) (found health.List) {
	if s.Leader == "" {
		found.Addf(noRaftLeader, "", "%s", cmp.Or(s.Problem, "the controllers have no Raft leader"))
		return found
	}
	if s.Problem != "" {
		found.Addf(controllerMembership, "", "%s", s.Problem)
	}
	for _, v := range s.Voters {
		if !v.Reachable && (s.Problem == "" || v.Problem != s.Problem) {
			found.Addf(voterUnreachable, v.ID, "the voter %s %s", v.ID, describeAbsence(&v))
		}
	}
	for _, g := range s.Groups {
		if g.Problem != "" && slices.ContainsFunc(g.Replicas, func(r election.ReplicaStatus) bool { return r.Alive }) {
			found.Addf(groupWithoutMaster, g.Group, "the group %s has no master: %s", g.Group, g.Problem)
		}
	}
	return found
}

func collectController(s metrics.Series, c *controller.Status) {
	var masterless int64
	for _, group := range c.Groups {
		if !slices.ContainsFunc(group.Replicas, func(r election.ReplicaStatus) bool { return r.Master }) {
			masterless++
		}
	}
	s.Flag("controller_is_leader", c.Leader == c.ID, "1 on the Raft leader.")
	s.Flag("controller_has_leader", c.Leader != "", "1 while the controller knows a Raft leader. Without one there is no fail-over.")
	s.Count("controller_voters", int64(len(c.Voters)), "Voters in the controllers' Raft cluster.")
	s.Count("controller_voters_reachable", int64(c.ReachableVoters()), "Voters that respond to this controller, itself included.")
	s.Count("controller_groups", int64(len(c.Groups)), "Replica groups that the controller knows.")
	s.Count("controller_groups_without_master", masterless, "Replica groups whose master is lost or not yet elected.")
}

func describeAbsence(v *controller.Voter) string {
	if v.Problem == "" {
		return "is not reachable"
	}
	return "is not reachable, or cannot vote: " + v.Problem
}

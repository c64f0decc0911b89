// Package election decides which replica of a group is its master.
//
// The controllers store one Record per group. Every replica keeps a connection to every controller, sends
// its Report on it, and gets the record back. Each controller runs an Elector, so each knows who is alive,
// but only the Raft leader changes records.
//
// Safety rests on three rules, and on no clock:
//
//  1. A master commits nothing without all replicas in the record's in-sync set.
//  2. Only the master of the record's term changes that set.
//  3. A new master is a member of that set, and stops following before it leads.
//
// A deposed master therefore needs either its successor's acknowledgement or a change of the set, and gets neither.
package election

import (
	"cmp"
	"slices"
	"strings"
)

// A Copy is one replica's data. A replica that has lost its disk, or a part of it, is another copy.
type Copy struct {
	ID    int64  `json:"id"`
	Store string `json:"store"`
}

// Compare orders copies by id.
func (c Copy) Compare(o Copy) int {
	return cmp.Or(cmp.Compare(c.ID, o.ID), strings.Compare(c.Store, o.Store))
}

// A Member is a replica and its addresses.
type Member struct {
	Copy
	// Address is that of the replication port. Client is where a broker's clients connect; a sidecar has none.
	Address string `json:"address"`
	Client  string `json:"client,omitempty"`
}

// A Set is a version of a group's in-sync set. It includes the master.
type Set struct {
	Version int64  `json:"version"`
	Copies  []Copy `json:"copies"`
}

// Has reports whether c is in the set.
func (s Set) Has(c Copy) bool { return slices.Contains(s.Copies, c) }

// A Record is what the controllers store about a group. Its slices are never changed in place.
type Record struct {
	Group string `json:"group"`
	// Cluster is the name of a broker group's cluster.
	Cluster string `json:"cluster,omitempty"`
	// Version counts the changes of the record. It is 0 before the first election.
	Version int64 `json:"version"`
	// Term rises with each election. Master won the last one, and may have failed since.
	Term   int64 `json:"term"`
	Master Copy  `json:"master"`
	// InSync has the copies that hold everything committed.
	InSync Set `json:"in_sync"`
	// Absent are the copies in InSync that were down at the election. The master does not wait for them to connect.
	Absent []Copy `json:"absent,omitempty"`
	// Members has the addresses of the master, of the in-sync set, and of the replicas that were alive at the last change.
	Members []Member `json:"members"`
}

// Member returns the addresses of a copy. They are empty if it is unknown.
func (r *Record) Member(c Copy) Member {
	if i := slices.IndexFunc(r.Members, func(m Member) bool { return m.Copy == c }); i >= 0 {
		return r.Members[i]
	}
	return Member{Copy: c}
}

// A Report is what a replica says about itself.
type Report struct {
	Group   string `json:"group"`
	Cluster string `json:"cluster,omitempty"`
	Member
	// Term is that of the replica's log, and LatestTerm the highest that it has heard of.
	Term       int64 `json:"term"`
	LatestTerm int64 `json:"latest_term"`
	// End is the end of its log.
	End int64 `json:"end"`

	// Master is true while the replica is the master of Term.
	Master bool `json:"master,omitempty"`
	// Served is true while it follows a master that is not stalled.
	Served bool `json:"served,omitempty"`
	// Unfit says why it cannot be elected, if so.
	Unfit string `json:"unfit,omitempty"`
	// Failing is true while its disk fails, and Damaged if its log has holes. Such replicas are elected
	// last, and a failing master is replaced.
	Failing bool `json:"failing,omitempty"`
	Damaged bool `json:"damaged,omitempty"`
	// Lacks names committed data that the replica has lost and a peer may have. It is then elected only if all
	// of the in-sync set have reported, and none can do better.
	Lacks string `json:"lacks,omitempty"`

	// These fields decide the first election. Led is true if the replica wrote the last epoch of its log, and
	// Adopted if its store was used without replication before. Peers are the ids of the replicas that it knows.
	Led     bool    `json:"led,omitempty"`
	Adopted bool    `json:"adopted,omitempty"`
	Peers   []int64 `json:"peers,omitempty"`

	// Proposal is the in-sync set that a master asks for. It replaces a set with a lower version.
	Proposal *Set `json:"proposal,omitempty"`
	// Claim is an operator's request to elect this replica.
	Claim *Claim `json:"claim,omitempty"`
}

// A Claim asks for an election. It lapses with the next one.
type Claim struct {
	// Number tells a replica's claims apart. It is above 0.
	Number int64 `json:"number"`
	// Term is the latest one at the time of the request.
	Term int64 `json:"term"`
	// Force also accepts a replica outside the in-sync set, if the group has no master.
	Force bool `json:"force,omitempty"`
}

// A View is what a controller tells a replica.
type View struct {
	// Record has been committed, but may be out of date.
	Record Record `json:"record"`
	// Voters is the size of the controller's Raft cluster, and Leader whether it leads that cluster.
	Voters int  `json:"voters"`
	Leader bool `json:"leader,omitempty"`
	// Fault says why an election cannot rely on this controller's vote, if so.
	Fault string `json:"fault,omitempty"`

	// Only the Raft leader sets these fields.
	// HandOver asks the master of the record's term to drain and step down.
	HandOver bool `json:"hand_over,omitempty"`
	// Problem says why the group has no master.
	Problem string `json:"problem,omitempty"`
	// Refusal says why the Claim with the number Refused is not granted.
	Refused int64  `json:"refused,omitempty"`
	Refusal string `json:"refusal,omitempty"`

	// Error ends the connection.
	Error string `json:"error,omitempty"`
}

// GroupStatus is one controller's view of a group. Its texts come from other hosts.
type GroupStatus struct {
	Group   string `json:"group"`
	Cluster string `json:"cluster,omitempty"`
	Term    int64  `json:"term"`
	// SetVersion rises with each change of the in-sync set.
	SetVersion int64 `json:"set_version"`
	// Replicas are sorted by id.
	Replicas []ReplicaStatus `json:"replicas"`
	// Problem says why the group has no master, and what to do.
	Problem string `json:"problem,omitempty"`
}

// ReplicaStatus is one controller's view of a replica.
type ReplicaStatus struct {
	Member
	// Master is true for the elected master, unless it is lost.
	Master bool `json:"master"`
	InSync bool `json:"in_sync"`
	Alive  bool `json:"alive"`
	// End is the end of its log at its last report.
	End int64 `json:"log_end"`
}

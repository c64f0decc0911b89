// Package election decides which replica of a group is its master.
//
// The controllers store one Record per group. Every replica keeps a connection to every controller, sends
// its Report on it, and gets the record back. Each controller runs an Elector, so each knows who is alive,
// but only the Raft leader changes records.
//
// # Safety
//
// A new master has everything committed, and the previous one can commit nothing more. No clock is involved.
//
//  1. A master commits a record once a quorum of the in-sync set, itself included, has flushed it. It commits
//     a change of a state file once the whole set has it.
//  2. A master commits nothing until each member of the set has made its log a prefix of the master's. So no
//     member's log contradicts what is committed, and lengths alone compare them.
//  3. Only the master of the record's term changes the set. It proposes only a set of which a quorum has everything
//     committed, and obeys both the old and the new set until it knows which one the record has.
//  4. An election hears members that intersect every quorum: any len(set)-quorum+1 of them, or the master.
//  5. It hears only fenced members, which never again acknowledge to that master. A slave is fenced once it has saved
//     a later term and disconnected; the master, once it has stepped down. If the quorum is the whole set, the winner
//     alone is enough, and fences itself by taking office.
//  6. The winner's log is at least as long as those of the members heard, and it takes office only with that log.
//
// Whatever was or will be committed in the old term is on a member that was heard (1, 3, 4), was there when that member
// reported (5), and is therefore on the winner (2, 6).
//
// A barrier stores nothing, and only shows that no successor had taken office when it began. Either the whole set
// acknowledges it, or the record accepts a version of the set that the master has proposed since (3). A save of a
// sidecar's residence clock counts as a barrier: the master never acts on it, and a successor can use any older one.
//
// # A member that went back in time
//
// The argument assumes that a disk keeps what it has flushed. One that was restored from a backup does not, so:
//
//  7. The record keeps each member's Progress. A member that reports less does not count until it has caught up.
//  8. That check misses the last seconds. An election therefore prefers members that have not restarted since they
//     had a master. If it needs others, it gives absent members time to report, and takes the longest log of all.
//
// One such member thus loses nothing while the others can be heard. If it is elected without them, they keep the
// committed records that it lacks, and stop.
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
	// Saved is the copy's durable progress. A record has the highest one reported.
	Saved Progress `json:"saved,omitzero"`
}

// A Progress says how far a copy has got. It never falls, unless the copy's files are replaced by older ones.
type Progress struct {
	// Term and Epoch are those of the last master whose state files the copy has, and Changes counts that
	// epoch's changes of them.
	Term    int64 `json:"term"`
	Epoch   int64 `json:"epoch"`
	Changes int64 `json:"changes"`
	// Committed is the log offset before which the copy knows its records to be committed.
	Committed int64 `json:"committed"`
}

// Compare orders progress by time.
func (p Progress) Compare(o Progress) int {
	return cmp.Or(cmp.Compare(p.Term, o.Term), cmp.Compare(p.Epoch, o.Epoch), cmp.Compare(p.Changes, o.Changes), cmp.Compare(p.Committed, o.Committed))
}

// A Set is a version of a group's in-sync set. It includes the master.
type Set struct {
	Version int64  `json:"version"`
	Copies  []Copy `json:"copies"`
	// Quorum is the number of copies that have each committed record. 0 means all.
	Quorum int `json:"quorum,omitempty"`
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
	// Incarnation is the one with which Master won. A stored record may lack it.
	Incarnation string `json:"incarnation,omitempty"`
	// Fence is the next term while its election is open, and otherwise 0. Replicas that see it leave the master of Term.
	Fence int64 `json:"fence,omitempty"`
	// InSync has the copies that count towards a commit, and can be elected.
	InSync Set `json:"in_sync"`
	// Absent are the copies in InSync that were down at the election. The master does not wait for them to connect.
	Absent []Copy `json:"absent,omitempty"`
	// Members has the addresses of the master, of the in-sync set, and of the replicas that were alive at the last change.
	Members []Member `json:"members"`
}

// LatestTerm returns the term of the open election, or else of the last one.
func (r Record) LatestTerm() int64 { return max(r.Term, r.Fence) }

// Vouches reports whether a replica is in the in-sync set, and has not fallen below the progress that it had.
func (r Record) Vouches(m Member) bool {
	return r.InSync.Has(m.Copy) && m.Saved.Compare(r.Member(m.Copy).Saved) >= 0
}

// Member returns the addresses of a copy. They are empty if it is unknown.
func (r Record) Member(c Copy) Member {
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
	// Incarnation is a random id that changes whenever the log may have become shorter, as by a restart.
	// A replica without it is too old, because it reports neither progress nor fences.
	Incarnation string `json:"incarnation,omitempty"`
	// Restarted is true until the process has led, or has caught up with a master.
	Restarted bool `json:"restarted,omitempty"`
	// Fenced is true if the replica has a whole log, and neither leads nor follows in a term below LatestTerm.
	Fenced bool `json:"fenced,omitempty"`

	// Master is true while the replica is the master of Term.
	Master bool `json:"master,omitempty"`
	// Served is true while it follows a master that is not stalled.
	Served bool `json:"served,omitempty"`
	// Stranded is true for a master that has lacked the slaves that it needs for some seconds, and for a slave that
	// has not reached the master for as long.
	Stranded bool `json:"stranded,omitempty"`
	// Unfit says why it cannot be elected, if so.
	Unfit string `json:"unfit,omitempty"`
	// Failing is true while its disk fails, and Damaged if its log has holes. Such replicas are elected
	// last, and a failing master is replaced.
	Failing bool `json:"failing,omitempty"`
	Damaged bool `json:"damaged,omitempty"`
	// ClockWrong is true while its clock disagrees with the majority. It is then elected only if no other can be
	// without a loss, and as master it gives way.
	ClockWrong bool `json:"clock_wrong,omitempty"`
	// Lacks names committed data that the replica has lost and a peer may have. It is then elected only if all
	// of the in-sync set have reported, and none can do better.
	Lacks string `json:"lacks,omitempty"`
	// Lockout makes a master give way to a slave with a lower one.
	Lockout Lockout `json:"lockout,omitempty"`

	// These fields decide the first election. Led is true if the replica wrote the last epoch of its log, and
	// Adopted if its store was used without replication before. Peers are the ids of the replicas that it knows.
	Led     bool    `json:"led,omitempty"`
	Adopted bool    `json:"adopted,omitempty"`
	Peers   []int64 `json:"peers,omitempty"`
	// Declared is true for a member of a declared cluster, which has only one group.
	Declared bool `json:"declared,omitempty"`

	// Proposal is the in-sync set that a master asks for. It replaces a set with a lower version.
	Proposal *Set `json:"proposal,omitempty"`
	// Claim is an operator's request to elect this replica.
	Claim *Claim `json:"claim,omitempty"`
}

// A Lockout ranks a sidecar that cannot log in at an upstream. It is 0 if no rejection is known.
type Lockout int

const (
	// LoginTried is for a replica that has been rejected as master. If all have, the last one keeps the role.
	LoginTried Lockout = iota + 1
	// LoginLost is for a replica without a valid identity, and for a master whose login has stopped working. The
	// upstream has changed then, so the others get another attempt.
	LoginLost
)

// A Claim asks for an election. It lapses with the next one.
type Claim struct {
	// Number tells a replica's claims apart. It is above 0.
	Number int64 `json:"number"`
	// Term is the latest one at the time of the request.
	Term int64 `json:"term"`
	// Force also accepts a replica outside the in-sync set, if the group has no master.
	Force bool `json:"force,omitempty"`
}

// Revision counts the compatible additions to the protocol. A master of 0.0.2211 uses no quorum unless each View has it.
const Revision = 1

// A View is what a controller tells a replica.
type View struct {
	// Revision is that of the controller.
	Revision int `json:"revision,omitempty"`
	// Record has been committed, but may be out of date.
	Record Record `json:"record"`
	// Voters is the size of the controller's Raft cluster, and Leader whether it leads that cluster.
	Voters int  `json:"voters"`
	Leader bool `json:"leader,omitempty"`
	// Fault says why an election cannot rely on this controller's vote, if so.
	Fault string `json:"fault,omitempty"`
	// Time is what the controller's clock shows, in ms since 1970. A controller without it is too old.
	Time int64 `json:"time,omitempty"`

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
	// Quorum is the number of replicas in the in-sync set that a commit needs. 0 means all.
	Quorum int `json:"quorum,omitempty"`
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

package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// maxNamesBytes bounds the list of broker names in a request.
	maxNamesBytes = 256 << 10
	// electTimeout bounds the wait for a master to hand over.
	electTimeout = 30 * time.Second
)

// replicaInfo serves 1004. A Raft follower responds from its own copy of the records.
func (h *handlers) replicaInfo(_ context.Context, _ *remoting.Conn, _ *protocol.Command, q *protocol.GetReplicaInfoRequest) (*protocol.Command, error) {
	s := h.o.Status()
	g, err := findGroup(&s, q.BrokerName)
	if err != nil {
		return nil, err
	}
	set := protocol.SyncStateSet{Epoch: int32(g.SetVersion)}
	for _, r := range g.Replicas {
		if r.InSync {
			set.BrokerIDs = append(set.BrokerIDs, r.ID)
		}
	}
	return protocol.NewJSONResponse(masterInfo(g), set)
}

// syncStateData serves 1006. It omits unknown names, because a cluster may also have groups without controllers.
func (h *handlers) syncStateData(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	if len(req.Body) > maxNamesBytes {
		return nil, protocol.Errorf(protocol.ControllerInvalidRequest, "the list of broker names has %d bytes, and the limit is %d", len(req.Body), maxNamesBytes)
	}
	var names []string
	if err := protocol.UnmarshalRequest(req.Body, &names); err != nil {
		return nil, protocol.Errorf(protocol.ControllerInvalidRequest, "the body is not a list of broker names: %v", err)
	}
	slices.Sort(names)
	info, groups := protocol.BrokerReplicasInfo{Groups: map[string]protocol.ReplicasInfo{}}, h.o.Status().Groups
	for i := range groups {
		if _, wanted := slices.BinarySearch(names, groups[i].Group); wanted {
			info.Groups[groups[i].Group] = replicasInfo(&groups[i])
		}
	}
	return protocol.NewJSONResponse(nil, info)
}

// electMaster serves 1002. The body of the response is the one that mqadmin decodes.
func (h *handlers) electMaster(ctx context.Context, c *remoting.Conn, _ *protocol.Command, q *protocol.ElectMasterRequest) (*protocol.Command, error) {
	if err := h.checkElection(q); err != nil {
		return nil, err
	}
	id := q.BrokerID.Or(-1)
	h.o.Logger.Info("an operator asks for an election", "group", q.BrokerName, "id", id, "from", c.RemoteAddr())
	ctx, cancel := context.WithTimeout(ctx, electTimeout)
	defer cancel()
	if err := h.o.Elect(ctx, q.BrokerName, id); err != nil {
		return nil, protocol.Errorf(protocol.ControllerElectMasterFailed, "%v", err)
	}
	s := h.o.Status()
	g, err := findGroup(&s, q.BrokerName)
	if err != nil {
		return nil, err
	}
	members := protocol.BrokerMemberGroup{Cluster: g.Cluster, BrokerName: g.Group, BrokerAddrs: map[int64]string{}}
	for _, r := range g.Replicas {
		members.BrokerAddrs[r.ID] = address(r)
	}
	return protocol.NewJSONResponse(masterInfo(g), members)
}

// checkElection returns the errors that have their own response code. The elector checks the candidate.
func (h *handlers) checkElection(q *protocol.ElectMasterRequest) error {
	if !q.Designate {
		return protocol.Errorf(protocol.ControllerInvalidRequest, "designateElect is false; %s", noApacheBrokers)
	}
	s := h.o.Status()
	if s.Leader != s.ID {
		return notLeader(&s)
	}
	g, err := findGroup(&s, q.BrokerName)
	if err != nil {
		return err
	}
	if q.ClusterName != "" && g.Cluster != "" && q.ClusterName != g.Cluster { // a sidecar's group has no cluster
		return protocol.Errorf(protocol.ControllerInvalidRequest, "%s belongs to the cluster %s, not to %.255q", g.Group, g.Cluster, q.ClusterName)
	}
	if master := masterInfo(g).BrokerID; master.Present && master == q.BrokerID {
		return protocol.Errorf(protocol.ControllerMasterStillExist, "replica %d is already the master of %s", master.Value, g.Group)
	}
	return nil
}

func findGroup(s *controller.Status, name string) (*election.GroupStatus, error) {
	i := slices.IndexFunc(s.Groups, func(g election.GroupStatus) bool { return g.Group == name })
	if i < 0 {
		return nil, protocol.Errorf(protocol.ControllerBrokerMetadataNotExist, "no group %.255q with replication.role auto is known here", name)
	}
	return &s.Groups[i], nil
}

// masterInfo describes a group's master. Apache's master epoch is the term.
func masterInfo(g *election.GroupStatus) *protocol.MasterInfo {
	info := &protocol.MasterInfo{Epoch: int32(g.Term), SyncStateSetEpoch: int32(g.SetVersion)}
	for _, r := range g.Replicas {
		if r.Master {
			info.BrokerID, info.Address = protocol.Some(r.ID), address(r)
		}
	}
	return info
}

func replicasInfo(g *election.GroupStatus) protocol.ReplicasInfo {
	master := masterInfo(g)
	info := protocol.ReplicasInfo{MasterAddress: master.Address, MasterEpoch: master.Epoch, SyncStateSetEpoch: master.SyncStateSetEpoch}
	if master.BrokerID.Present {
		info.MasterBrokerID = &master.BrokerID.Value
	}
	for _, r := range g.Replicas {
		identity := protocol.ReplicaIdentity{BrokerName: g.Group, BrokerID: r.ID, BrokerAddress: address(r), Alive: r.Alive}
		if r.InSync {
			info.InSync = append(info.InSync, identity)
		} else {
			info.NotInSync = append(info.NotInSync, identity)
		}
	}
	return info
}

// address returns a broker's address for clients, or a sidecar's replication address.
func address(r election.ReplicaStatus) string { return cmp.Or(r.Client, r.Address) }

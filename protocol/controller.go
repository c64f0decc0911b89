package protocol

// ControllerMetadata is the header of the response to ControllerGetMetadataInfo (1005).
type ControllerMetadata struct {
	Group    string
	LeaderID string
	// LeaderAddress is where tools send their next request.
	LeaderAddress string
	IsLeader      bool
	// Peers has "id:host:port;" for each controller.
	Peers string
}

func (h *ControllerMetadata) bind(b *binder) {
	b.str("group", &h.Group, optional)
	b.str("controllerLeaderId", &h.LeaderID, optional)
	b.str("controllerLeaderAddress", &h.LeaderAddress, optional)
	b.flag("isLeader", &h.IsLeader, optional)
	b.str("peers", &h.Peers, optional)
}

// ElectMasterRequest is the header of ControllerElectMaster (1002).
type ElectMasterRequest struct {
	ClusterName string
	BrokerName  string
	// BrokerID is the replica to elect. Absent or negative, it leaves the choice to the controller.
	BrokerID Opt[int64]
	// Designate is true in an operator's request, and false in that of an Apache broker in controller mode.
	Designate bool
}

func (h *ElectMasterRequest) bind(b *binder) {
	b.str("clusterName", &h.ClusterName, optional)
	b.str("brokerName", &h.BrokerName, required)
	b.optI64("brokerId", &h.BrokerID)
	b.flag("designateElect", &h.Designate, optional)
}

// GetReplicaInfoRequest is the header of ControllerGetReplicaInfo (1004).
type GetReplicaInfoRequest struct{ BrokerName string }

func (h *GetReplicaInfoRequest) bind(b *binder) { b.str("brokerName", &h.BrokerName, required) }

// MasterInfo is the header of the responses to ControllerElectMaster and ControllerGetReplicaInfo.
// BrokerID and Address are absent while the group has no master.
type MasterInfo struct {
	BrokerID          Opt[int64]
	Address           string
	Epoch             int32
	SyncStateSetEpoch int32
}

func (h *MasterInfo) bind(b *binder) {
	b.optI64("masterBrokerId", &h.BrokerID)
	b.str("masterAddress", &h.Address, optional)
	b.i32("masterEpoch", &h.Epoch, optional)
	b.i32("syncStateSetEpoch", &h.SyncStateSetEpoch, optional)
}

// SyncStateSet is the body of the response to ControllerGetReplicaInfo: the ids of the in-sync set, and its version.
type SyncStateSet struct {
	BrokerIDs []int64 `json:"syncStateSet"`
	Epoch     int32   `json:"syncStateSetEpoch"`
}

// BrokerReplicasInfo is the body of the response to ControllerGetSyncStateData (1006), by broker name.
// The request's body is a list of broker names.
type BrokerReplicasInfo struct {
	Groups map[string]ReplicasInfo `json:"replicasInfoTable"`
}

// ReplicasInfo describes one broker group. MasterBrokerID is nil while it has no master.
type ReplicasInfo struct {
	InSync            []ReplicaIdentity `json:"inSyncReplicas"`
	MasterAddress     string            `json:"masterAddress,omitempty"`
	MasterBrokerID    *int64            `json:"masterBrokerId,omitempty"`
	MasterEpoch       int32             `json:"masterEpoch"`
	NotInSync         []ReplicaIdentity `json:"notInSyncReplicas"`
	SyncStateSetEpoch int32             `json:"syncStateSetEpoch"`
}

// ReplicaIdentity is one replica in a ReplicasInfo.
type ReplicaIdentity struct {
	Alive         bool   `json:"alive"`
	BrokerAddress string `json:"brokerAddress"`
	BrokerID      int64  `json:"brokerId"`
	BrokerName    string `json:"brokerName"`
}

// EpochEntryCache is the body of the response to GetBrokerEpochCache (1007).
type EpochEntryCache struct {
	BrokerID    int64        `json:"brokerId"`
	BrokerName  string       `json:"brokerName"`
	ClusterName string       `json:"clusterName"`
	Epochs      []EpochEntry `json:"epochList"`
	MaxOffset   int64        `json:"maxOffset"`
}

// An EpochEntry is the range of log offsets that one master wrote.
type EpochEntry struct {
	EndOffset   int64 `json:"endOffset"`
	Epoch       int32 `json:"epoch"`
	StartOffset int64 `json:"startOffset"`
}

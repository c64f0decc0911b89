package protocol

// HAInfo is the header of ExchangeBrokerHAInfo (906) and of its response. A request with an HA address
// tells a slave where its master is. An empty request asks a master for these values.
type HAInfo struct {
	MasterHAAddress   string // of the replication port
	MasterAddress     string // of the port for clients
	MasterFlushOffset Opt[int64]
}

func (h *HAInfo) bind(b *binder) {
	b.str("masterHaAddress", &h.MasterHAAddress, optional)
	b.str("masterAddress", &h.MasterAddress, optional)
	b.optI64("masterFlushOffset", &h.MasterFlushOffset)
}

// HARuntimeInfo is the body of the response to GetBrokerHAStatus (907).
type HARuntimeInfo struct {
	Client                   HAClientRuntimeInfo       `json:"haClientRuntimeInfo"` // of a slave
	Connections              []HAConnectionRuntimeInfo `json:"haConnectionInfo"`    // of a master
	InSyncSlaveNums          int32                     `json:"inSyncSlaveNums"`
	Master                   bool                      `json:"master"`
	MasterCommitLogMaxOffset int64                     `json:"masterCommitLogMaxOffset"`
}

// HAConnectionRuntimeInfo is a master's view of a connected slave. Offsets are log offsets.
type HAConnectionRuntimeInfo struct {
	Addr                    string `json:"addr"`
	Diff                    int64  `json:"diff"` // bytes that the slave has not acknowledged
	InSync                  bool   `json:"inSync"`
	SlaveAckOffset          int64  `json:"slaveAckOffset"`
	TransferFromWhere       int64  `json:"transferFromWhere"`
	TransferredByteInSecond int64  `json:"transferredByteInSecond"`
}

// HAClientRuntimeInfo is a slave's view of its connection to the master. Times are in ms since 1970.
type HAClientRuntimeInfo struct {
	LastReadTimestamp       int64  `json:"lastReadTimestamp"`
	LastWriteTimestamp      int64  `json:"lastWriteTimestamp"`
	MasterAddr              string `json:"masterAddr,omitempty"`
	MasterFlushOffset       int64  `json:"masterFlushOffset"`
	MaxOffset               int64  `json:"maxOffset"`
	TransferredByteInSecond int64  `json:"transferredByteInSecond"`
}

package broker

import (
	"maps"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// unserved are requests of Apache's tools for what this broker does not have, each with
// what the operator is told.
var unserved = map[protocol.RequestCode]string{
	protocol.CheckRocksDBCQWriteProgress: noRocksDB,
	protocol.ExportRocksDBConfigToJSON:   noRocksDB,

	protocol.AddBroker:    noContainer,
	protocol.RemoveBroker: noContainer,

	protocol.ExchangeBrokerHAInfo:    notReplicated,
	protocol.GetBrokerHAStatus:       notReplicated,
	protocol.GetBrokerEpochCache:     notReplicated,
	protocol.ResetMasterFlushOffset:  noController,
	protocol.NotifyBrokerRoleChanged: noController,

	protocol.UpdateColdDataFlowCtrConfig: noColdData,
	protocol.RemoveColdDataFlowCtrConfig: noColdData,
	protocol.GetColdDataFlowCtrInfo:      noColdData,
	protocol.SetCommitLogReadMode:        noColdData,
}

const (
	noRocksDB     = "nothing is kept in RocksDB: queues and tables are files, as with storeType=default"
	noContainer   = "brokers are not run in containers: each is a process of its own"
	notReplicated = "served only with replication.role master, slave or auto"
	noController  = "Apache's controllers and acting masters are not supported: use replication.role auto, or `sluice replica promote`"
	noColdData    = "reads of old messages are not throttled, and how the log is read ahead is left to the system"
)

// Refusals lists the request codes that a broker knows and does not serve, with what it
// answers.
func Refusals() map[protocol.RequestCode]string { return maps.Clone(unserved) }

// refuse adds the refusals to a table.
func refuse(table remoting.Table) {
	for code, reason := range unserved {
		table[code] = remoting.Route{Refusal: reason}
	}
}

package broker

import (
	"context"
	"net"
	"strconv"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// replicaRoutes returns the requests that only a replicated broker serves.
func (i *informant) replicaRoutes() remoting.Table {
	return remoting.Table{
		protocol.ExchangeBrokerHAInfo: {Handler: i.exchangeHAInfo, Limit: adminLimit},
		protocol.GetBrokerHAStatus:    {Handler: i.haStatus, Limit: adminLimit},
		protocol.GetBrokerEpochCache:  {Handler: i.epochs, Limit: adminLimit},
	}
}

// replicaStatus returns the status of a replicated broker.
func (i *informant) replicaStatus() ReplicaStatus {
	if status := i.options.Replication.Status; status != nil {
		return status()
	}
	return ReplicaStatus{Master: !i.standby, InSync: !i.standby}
}

// exchangeHAInfo serves 906. A master returns its addresses, and a standby accepts its master's.
func (i *informant) exchangeHAInfo(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var h, response protocol.HAInfo
	if err := req.DecodeHeader(&h); err != nil {
		return nil, err
	}
	r := i.options.Replication
	switch {
	case h.MasterHAAddress == "" && !i.standby:
		response = protocol.HAInfo{MasterHAAddress: r.Address, MasterAddress: i.address.String(), MasterFlushOffset: protocol.Some(i.spool.Durable())}
	case h.MasterHAAddress == "":
	case !i.standby:
		return nil, protocol.Errorf(protocol.SystemError, "cannot set the master's address: this broker is the master")
	case !isHostPort(h.MasterHAAddress) || h.MasterAddress != "" && !isHostPort(h.MasterAddress):
		return nil, protocol.Errorf(protocol.InvalidParameter, "masterHaAddress is %.64q and masterAddress is %.64q, want host:port", h.MasterHAAddress, h.MasterAddress)
	case r.OnMaster != nil:
		r.OnMaster(h.MasterAddress, h.MasterHAAddress)
	}
	return protocol.NewResponse(protocol.Success, "", &response, nil), nil
}

func isHostPort(address string) bool {
	const maxHost = 253
	host, port, err := net.SplitHostPort(address)
	number, _ := strconv.ParseUint(port, 10, 32)
	return err == nil && host != "" && len(host) <= maxHost && number > 0 && number < 1<<16
}

// haStatus serves 907. Transfer rates and times are not measured, and stay 0.
func (i *informant) haStatus(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	status := i.replicaStatus()
	end := i.spool.End()
	info := protocol.HARuntimeInfo{Master: status.Master, Connections: []protocol.HAConnectionRuntimeInfo{}}
	if !status.Master {
		info.Client = protocol.HAClientRuntimeInfo{MasterAddr: status.MasterAddress, MaxOffset: end, MasterFlushOffset: i.spool.Committed()}
		return protocol.NewJSONResponse(nil, info)
	}
	info.MasterCommitLogMaxOffset = end
	for _, slave := range status.Slaves {
		if !slave.Connected {
			continue
		}
		info.Connections = append(info.Connections, protocol.HAConnectionRuntimeInfo{
			Addr: slave.Address, SlaveAckOffset: slave.Acknowledged, Diff: slave.LagBytes, InSync: slave.InSync,
		})
		if slave.InSync {
			info.InSyncSlaveNums++
		}
	}
	return protocol.NewJSONResponse(nil, info)
}

// addReplicaInfo adds role, lag and in-sync state to the runtime info.
func (i *informant) addReplicaInfo(info map[string]string) {
	status := i.replicaStatus()
	info["brokerActive"] = strconv.FormatBool(!i.standby)
	info["brokerRole"], info["replicaState"] = brokerRole(&status), status.State
	info["replicaTerm"] = strconv.FormatInt(i.options.Replication.StateVersion, 10)
	info["replicaLagBytes"], info["replicaInSync"] = strconv.FormatInt(status.LagBytes, 10), strconv.FormatBool(status.InSync)
	info["inSyncReplicas"], info["minInSyncReplicas"] = strconv.Itoa(status.InSyncReplicas), strconv.Itoa(status.MinInSync)
}

// addReplicaConfig adds the replication settings to the configuration, with Apache's names.
func (i *informant) addReplicaConfig(values map[string]string) {
	status := i.replicaStatus()
	values["brokerRole"], values["inSyncReplicas"] = brokerRole(&status), strconv.Itoa(max(status.MinInSync, 1))
	values["slaveReadEnable"] = strconv.FormatBool(i.options.SlaveReads)
	values["mappedFileSizeCommitLog"] = strconv.FormatInt(i.spool.SegmentBytes(), 10)
	if host, port, err := net.SplitHostPort(i.options.Replication.Address); err == nil {
		values["brokerIP2"], values["haListenPort"] = host, port
	}
}

// brokerRole returns Apache's name of a role.
func brokerRole(status *ReplicaStatus) string {
	switch {
	case !status.Master:
		return "SLAVE"
	case status.Async:
		return "ASYNC_MASTER"
	}
	return "SYNC_MASTER"
}

package admin

import (
	"maps"
	"slices"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const noApacheBrokers = "Apache's brokers in controller mode are not supported: migrate with classic master/slave replication"

var refusals = map[protocol.RequestCode]string{
	protocol.ControllerAlterSyncStateSet: noApacheBrokers,
	protocol.ControllerRegisterBroker:    noApacheBrokers,
	protocol.ControllerGetNextBrokerID:   noApacheBrokers,
	protocol.ControllerApplyBrokerID:     noApacheBrokers,
	protocol.UpdateControllerConfig:      "a controller's settings come from its configuration file: change that and restart it",
	protocol.CleanBrokerData:             "there is nothing to clean: a stopped replica is forgotten after it leaves the in-sync set, and its id can be reused at once",
}

// Refusals returns the controller requests that are not served, each with the reason in its response.
func Refusals() map[protocol.RequestCode]string { return maps.Clone(refusals) }

// Codes returns the request codes that are served, sorted.
func Codes() []protocol.RequestCode {
	table := new(handlers).table()
	maps.Copy(table, new(access.Control).Routes())
	maps.DeleteFunc(table, func(_ protocol.RequestCode, r remoting.Route) bool { return r.Refusal != "" })
	return slices.Sorted(maps.Keys(table))
}

// requestLimit is how many requests of one code are handled at once. Each copies the status of all groups.
const requestLimit = 8

func (h *handlers) table() remoting.Table {
	table := remoting.Table{
		protocol.ControllerGetMetadataInfo:  {Handler: h.metadata, Limit: requestLimit},
		protocol.GetControllerConfig:        {Handler: h.config, Limit: requestLimit},
		protocol.ControllerGetReplicaInfo:   {Handler: handler.WithHeader(h.replicaInfo), Limit: requestLimit},
		protocol.ControllerGetSyncStateData: {Handler: h.syncStateData, Limit: requestLimit},
		protocol.ControllerElectMaster:      {Handler: handler.WithHeader(h.electMaster), Limit: requestLimit},
	}
	for code, reason := range refusals {
		table[code] = remoting.Route{Refusal: reason}
	}
	return table
}

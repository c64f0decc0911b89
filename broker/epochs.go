package broker

import (
	"context"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// An Epoch is one start of a master. Start is the log offset from which that master wrote.
type Epoch struct{ Number, Start int64 }

// epochs serves 1007. Each epoch ends where the next begins, and the last at the end of the log.
func (i *informant) epochs(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	epochs, end := i.replicaStatus().Epochs, i.spool.End()
	cache := protocol.EpochEntryCache{ClusterName: i.options.Cluster, BrokerName: i.options.Name, BrokerID: i.options.ID, MaxOffset: end}
	for n, e := range epochs {
		if e.Start > end { // a slave learns its master's epochs before it has their records
			break
		}
		entry := protocol.EpochEntry{Epoch: int32(e.Number), StartOffset: e.Start, EndOffset: end}
		if n+1 < len(epochs) {
			entry.EndOffset = min(end, epochs[n+1].Start)
		}
		cache.Epochs = append(cache.Epochs, entry)
	}
	return protocol.NewJSONResponse(nil, cache)
}

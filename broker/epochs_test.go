package broker

import (
	"slices"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

func TestEpochsEndAtTheNextEpochOrTheLogEnd(t *testing.T) {
	withEpochs := func(o *Options, _ *spool.Options) {
		o.Replication.Status = func() ReplicaStatus {
			return ReplicaStatus{Epochs: []Epoch{{Number: 1}, {Number: 3, Start: 10}, {Number: 4, Start: 1 << 40}}}
		}
	}
	slave := startSlave(t, t.TempDir(), withEpochs)
	m := startMaster(t, t.TempDir(), slave, withEpochs)
	m.mustSend("t", 0, "", "a")
	end := m.spool.End()
	want := []protocol.EpochEntry{{Epoch: 1, EndOffset: 10}, {Epoch: 3, StartOffset: 10, EndOffset: end}}
	for id, p := range []*peer{m.peer, slave.peer} {
		var got protocol.EpochEntryCache
		p.unmarshal(p.must(protocol.GetBrokerEpochCache, nil, nil), &got)
		if got.BrokerID != int64(id) || got.BrokerName == "" || got.ClusterName == "" || got.MaxOffset != end || !slices.Equal(got.Epochs, want) {
			t.Errorf("broker %d: %+v, want the epochs %+v", id, got, want)
		}
	}
}

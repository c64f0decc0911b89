package forward

import "testing"

// An upstream is renamed, sends more, and gets its old name back.
func TestLedgerWatchesWhatItsHeirHasStoredInPartitions(t *testing.T) {
	first, heir, cluster := memoryLedger(nil), memoryLedger(nil), ClusterID{URL: 1}
	log := cluster.Partition("orders", 0)
	store := func(l *Ledger, from, to int64) {
		l.WithState(Source{}, func(st *State) { st.StoredInPartitions(cluster, from, to, []Records{{log, from, to}}) })
	}
	handOver := func(from, to *Ledger) {
		all := func(Source) bool { return true }
		to.Inherit(from, all)
		from.Retire(all)
		st := to.lookup(Source{})
		st.restorePartitions(cluster, decodePartitions(st.Offsets).in)
	}
	st := first.State(Source{}, 0)
	store(first, 0, 5)
	handOver(first, heir)
	store(heir, 5, 20)
	handOver(heir, first)

	first.Observe(log, new(first.tails.Ask(log)), LogEnd{End: 5})
	if from := st.partitions().lostFrom; from != 5 {
		t.Errorf("lost from %d, want 5", from)
	}
}

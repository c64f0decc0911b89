package forward

import (
	"strings"
	"testing"
)

// Two requests find the same loss, and their responses are handled in either order.
func TestLowestEndOfALogCounts(t *testing.T) {
	for _, ends := range [][2]int64{{5, 0}, {0, 5}} {
		l, cluster := memoryLedger(nil), ClusterID{URL: 1}
		st, log := l.State(Source{}, 0), cluster.Partition("orders", 0)
		st.StoredInPartitions(cluster, 0, 5, []Records{{log, 0, 5}})
		st.StoredInPartitions(cluster, 5, 20, []Records{{log, 5, 20}})
		before := l.tails.Ask(log)
		for _, end := range ends {
			l.Observe(log, &before, LogEnd{End: end})
		}
		if from := st.partitions().lostFrom; from != 0 {
			t.Errorf("ends %v: lost from %d, want 0", ends, from)
		}
	}
}

func TestLateAnswerDoesNotCutARepairedLog(t *testing.T) {
	l, cluster := memoryLedger(nil), ClusterID{URL: 1}
	st, log := l.State(Source{}, 0), cluster.Partition("orders", 0)
	st.StoredInPartitions(cluster, 0, 20, []Records{{log, 0, 20}})
	before := l.tails.Ask(log)
	l.Observe(log, &before, LogEnd{})
	st.applyPartitionLoss()
	st.StoredInPartitions(cluster, 0, 20, []Records{{log, 0, 20}})
	l.Observe(log, &before, LogEnd{})
	if end := l.tails.Get(log).End; st.LostInPartitions() || end != 20 {
		t.Errorf("the repair is undone, and the log ends at %d", end)
	}
}

func FuzzPartitions(f *testing.F) {
	position := (&Position{Start: 3, Marks: []Span{{End: 5, Sequence: 9}}}).Encode()
	for _, seed := range []string{"", "P", "1-2 a:0:P :7:P b:1:P", "1-2 :0:P", "1-2 a:-1:P"} {
		f.Add(strings.ReplaceAll(seed, "P", position))
	}
	f.Fuzz(func(t *testing.T, text string) {
		read := decodePartitions(text)
		saved := decodePartitions(read.encode(new(Tails)))
		if saved.cluster != read.cluster || len(saved.in) != min(len(read.in), savedPartitions) {
			t.Fatalf("%+v became %+v", read, saved)
		}
		for log, got := range saved.in {
			if want := read.in[log]; log.Queue.QueueID < 0 || got.Top() != want.Top() || got.Start != want.Start {
				t.Errorf("%v: %+v became %+v", log, want, got)
			}
		}
	})
}

func TestOffsetThatIsAcknowledgedTwiceIsALoss(t *testing.T) {
	cluster := ClusterID{URL: 1}
	for second, wantLoss := range map[int64]bool{8: false, 9: true, 11: true, 12: false} {
		l := NewLedger(LedgerOptions{Notes: []Note{{}, {Source: Source{Queue: 1}}}})
		for queue, from := range []int64{10, second} {
			l.WithState(Source{Queue: queue}, func(s *State) {
				s.StoredInPartitions(cluster, 0, 2, []Records{{Log: cluster.Partition("t", 0), From: from, To: from + 2}})
			})
		}
		for queue := range 2 {
			l.WithState(Source{Queue: queue}, func(s *State) {
				if s.LostInPartitions() != wantLoss {
					t.Errorf("with two records at 10 and two at %d, queue %d has a loss: %t", second, queue, !wantLoss)
				}
			})
		}
	}
}

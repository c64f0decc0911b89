package commitlog_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/testfs"
)

// A record's summary says what a follower would read in the log.
func TestSummariesMatchTheLog(t *testing.T) {
	s := open(t, testfs.New(), t.TempDir(), commitlog.Options{})
	queues := []*commitlog.Target{s.queue("A", 0), s.queue("A", 3), s.queue(message.TopicSchedule, 1), s.queue("Bé", 0)}
	var b commitlog.Batch
	for i := range 400 {
		m := message.Message{Body: fmt.Appendf(nil, "%0200d", i)}
		set := func(name, value string) { m.SetProperty(name, value) }
		switch i % 7 {
		case 1:
			set(message.PropertyTags, fmt.Sprint("t", i))
		case 2:
			set(message.PropertyUniqueKey, fmt.Sprint("U", i))
			set(message.PropertyKeys, "k1")
			set(message.PropertyTags, "täg")
		case 3:
			set(message.PropertyKeys, " k1  k2 k3 k4 ")
		case 4:
			m.SysFlag = message.TransactionRollback
			set(message.PropertyKeys, "k1")
		case 5:
			m.SysFlag = message.TransactionPrepared
			set(message.PropertyUniqueKey, "p")
		case 6:
			set(message.PropertyDelay, "2")
			set(message.PropertyTags, "a")
			m.Properties = append(m.Properties, "TAGS\x01b\x02"...) // the last counts
		}
		if _, err := b.Add(queues[i%len(queues)], &m); err != nil {
			t.Fatal(err)
		}
		if i%9 == 0 {
			if err := s.Log.Append(&b); err != nil {
				t.Fatal(err)
			}
			b.Reset()
		}
	}
	if err := s.Log.Append(&b); err != nil {
		t.Fatal(err)
	}
	if err := s.Log.WaitDurable(t.Context(), b.End()); err != nil {
		t.Fatal(err)
	}
	if n := checkSummaries(t, s); n < 300 {
		t.Errorf("only %d summaries", n)
	}
	follower := openFollower(t, testfs.New(), t.TempDir())
	follower.Log.SetQueues(func(topic []byte, id int32) *commitlog.Target { return follower.queue(string(topic), id) })
	for at := int64(0); at < s.Log.End(); at = follower.Log.End() {
		data, _, err := s.Log.Reader.ReadRaw(nil, at, 1<<20)
		must(t, err)
		_, err = follower.Log.AppendRaw(at, data)
		must(t, err)
	}
	must(t, follower.Log.Flush(t.Context()))
	must(t, follower.Log.Commit(s.Log.End()))
	if n := checkSummaries(t, follower); n < 200 {
		t.Errorf("only %d summaries of raw records", n)
	}
}

// checkSummaries compares the summaries of a log with its records, and returns their number.
func checkSummaries(t *testing.T, s *store) (summarized int) {
	var reader commitlog.SummaryReader
	must(t, s.Log.Reader.EachRecord(0, func(v *message.View) bool {
		found := reader.Read(s.Log, v.PhysicalOffset(), v.PhysicalOffset()+int64(v.Size()))
		if len(found) == 0 {
			return true
		}
		summarized++
		n, q := found[0], found[0].Target.Queue()
		if n.Queued != commitlog.Queued(v.SysFlag()) || q.Topic() != string(v.Topic()) || q.ID() != v.QueueID() || n.QueueOffset != v.QueueOffset() ||
			int(n.Size) != v.Size() || n.StoreTime != v.StoreTimestamp() || n.TagsCode != v.TagsCode(nil) {
			t.Errorf("summary %+v of the record at %d", n, v.PhysicalOffset())
		}
		var scan commitlog.KeyScanner
		if v.SysFlag().Transaction() != message.TransactionRollback {
			commitlog.ScanKeys(&scan, v.Topic(), v.Properties())
		}
		if hashes, ok := n.KeyHashes(); !ok && len(scan.Hashes) <= 3 || ok && !slices.Equal(hashes, scan.Hashes) {
			t.Errorf("record at %d: keys %v, summary %v", n.Offset, scan.Hashes, hashes)
		}
		return true
	}))
	return summarized
}

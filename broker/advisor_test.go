package broker

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// TestGroupsAreToldWhereToRead: a group's settings name a broker for messages in memory and one for
// older ones; they count only where slaves may be read.
func TestGroupsAreToldWhereToRead(t *testing.T) { simulate(t, testGroupsAreToldWhereToRead) }

func testGroupsAreToldWhereToRead(t *testing.T) {
	for reads, want := range map[bool]int64{false: 0, true: 2} {
		e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.SlaveReads = reads })
		config := protocol.NewSubscriptionGroupConfig("g")
		config.BrokerID, config.WhichBrokerWhenConsumeSlowly = 2, 3
		if err := e.broker.groups.Update(config); err != nil {
			t.Fatal(err)
		}
		e.mustSend("t", 0, "", "body")
		for offset := range int64(2) { // a message, and none
			if got := e.pull(pullHeader("t", 0, offset, "*", 0)); got.header.SuggestWhichBrokerID != want {
				t.Errorf("slave reads %v, offset %d: sent to broker %d, want %d", reads, offset, got.header.SuggestWhichBrokerID, want)
			}
		}
		group, _ := e.broker.groups.Get("g")
		var records spool.Records
		e.spool.Read(e.spool.Queue("t", 0), 0, spool.Limit{}, nil, &records)
		if got := (&advisor{spool: e.spool, nearEnd: 1}).next(group, &records); got != 3 {
			t.Errorf("far behind: sent to broker %d, want 3", got)
		}
		records.Release()
	}
}

// A new group starts at a queue's first message if that is near the log's end, however the segments are cut.
func TestDistanceToTheEndCountsOnlyRecords(t *testing.T) {
	o := spool.Options{Dir: t.TempDir(), SegmentBytes: 128 << 20, StoreHost: netip.MustParseAddrPort("127.0.0.1:1")}
	for _, segmentBytes := range []int64{o.SegmentBytes, 16 << 10} {
		o.SegmentBytes = segmentBytes
		sp, err := spool.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		var b spool.Batch
		for i := 0; i < 4 && err == nil; i++ {
			_, err = b.Add(sp.Queue("t", 0), &message.Message{Body: make([]byte, 10<<10)})
		}
		if err = errors.Join(err, sp.Append(&b), sp.Flush(t.Context())); err != nil {
			t.Error(err)
		}
		if !withinEnd(sp, 0, 1<<20) || withinEnd(sp, 0, 30<<10) {
			t.Errorf("segments of %d bytes: the distance is not between 30 KiB and 1 MiB", segmentBytes)
		}
		if err := sp.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

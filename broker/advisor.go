package broker

import (
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// An advisor tells consumers which of the brokers of one name, the master and its
// slaves, to read from next: their group's settings say it. A nil advisor sends all to
// the master.
type advisor struct {
	spool   *spool.Spool
	nearEnd int64 // how many bytes behind the log's end still count as in memory
	standby bool  // groups that keep up go back to the master
}

// next is the id of the broker for a group that was just given these records. Groups that
// would make the master read its disk go elsewhere.
func (a *advisor) next(group *groups.Group, records *spool.Records) int64 {
	if a == nil {
		return 0
	}
	if at := firstOffset(records); at >= 0 && !withinEnd(a.spool, at, a.nearEnd) {
		return group.WhichBrokerWhenConsumeSlowly
	}
	if a.standby {
		return 0
	}
	return group.BrokerID
}

// withinEnd reports whether fewer than limit bytes of records follow a log offset. The difference of
// two offsets is only an upper bound, because segments may end early.
func withinEnd(sp *spool.Spool, offset, limit int64) bool {
	end := sp.Durable()
	return end-offset < limit || sp.RecordBytes(offset, end) < limit
}

// firstOffset is where the first record is in the log, -1 when there is none.
func firstOffset(records *spool.Records) int64 {
	first := int64(-1)
	records.Each(func(record []byte) bool {
		if v, err := message.ViewOf(record); err == nil {
			first = v.PhysicalOffset()
		}
		return false
	})
	return first
}

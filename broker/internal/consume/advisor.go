package consume

import (
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/spool"
)

// An advisor tells consumers which of the brokers of one name, the master and its
// slaves, to read from next: their group's settings say it. A nil advisor sends all to
// the master.
type advisor struct {
	window  MemoryWindow
	standby bool // groups that keep up go back to the master
}

// next is the id of the broker for a group that was just given these records. Groups that
// would make the master read its disk go elsewhere.
func (a *advisor) next(group *groups.Group, records *spool.Records) int64 {
	if a == nil {
		return 0
	}
	if at := firstOffset(records); at >= 0 && !withinEnd(a.window.spool, at, a.window.nearEnd) {
		return group.WhichBrokerWhenConsumeSlowly
	}
	if a.standby {
		return 0
	}
	return group.BrokerID
}

package consume

import (
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/spool"
)

// A brokerSelector suggests from which replica, the master or a slave, a consumer reads next. The group's settings
// name the replicas. A nil brokerSelector always suggests the master.
type brokerSelector struct {
	window  MemoryWindow
	standby bool // groups that keep up go back to the master
}

// nextBroker returns the broker id for a group that has just pulled records. A group that would make the master read
// its disk gets its broker for slow consumers.
func (s *brokerSelector) nextBroker(group *groups.Group, records *spool.Records) int64 {
	if s == nil {
		return 0
	}
	if at := firstLogOffset(records); at >= 0 && !isNearEnd(s.window.spool, at, s.window.size) {
		return group.WhichBrokerWhenConsumeSlowly
	}
	if s.standby {
		return 0
	}
	return group.BrokerID
}

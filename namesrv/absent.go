package namesrv

import (
	"maps"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// A groupRecord has the last known queues of a broker group. While the group is away they still belong to their
// topics: otherwise ordering keys would move to other queues, and a send would create a topic a second time.
type groupRecord struct {
	Cluster string                 `json:"cluster"`
	Addr    string                 `json:"addr"` // of one member
	Topics  map[string]queueRecord `json:"topics"`
}

// A queueRecord has the read queues, write queues, permission and system flags of a protocol.QueueData.
type queueRecord [4]int32

func recordOf(q protocol.QueueData) queueRecord {
	return queueRecord{q.ReadQueueNums, q.WriteQueueNums, q.Perm, q.TopicSysFlag}
}

// groupRecords has records by broker name.
type groupRecords map[string]groupRecord

// open adds a group's record, or updates its cluster and address.
func (g groupRecords) open(name, cluster, addr string) {
	topics := g[name].Topics
	if topics == nil {
		topics = make(map[string]queueRecord)
	}
	g[name] = groupRecord{cluster, addr, topics}
}

// trimAbsentLocked gives the absent groups the same bounds as the registered ones.
func (t *RouteTable) trimAbsentLocked() {
	queues := 0
	for name, group := range t.absent {
		if len(t.absent) > t.o.MaxBrokers || queues+len(group.Topics) > t.o.MaxTopics {
			delete(t.absent, name)
		} else {
			queues += len(group.Topics)
		}
	}
}

// forgetFormerNameLocked forgets the absent group that r, whose name is new, was before a rename. That group had
// the same address, or r still has the topic that each broker creates under its own name.
func (t *RouteTable) forgetFormerNameLocked(r *Registration) {
	maps.DeleteFunc(t.absent, func(_ string, group groupRecord) bool { return group.Addr == r.Addr })
	for _, c := range r.Topics {
		if c.Perm&protocol.PermInherit != 0 && c.TopicName != r.Cluster {
			delete(t.absent, c.TopicName)
		}
	}
}

// forgetLocked forgets the absent queues of a group, and returns the number of their topics.
func (t *RouteTable) forgetLocked(brokerName string) int {
	group, known := t.absent[brokerName]
	if known {
		delete(t.absent, brokerName)
		t.changed()
	}
	return len(group.Topics)
}

// routeWithAbsent is Route with the queues of the groups that are away. The route may have only those.
func (t *RouteTable) routeWithAbsent(name string) (*protocol.TopicRouteData, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	route, found := t.routeLocked(name)
	if !found {
		route = new(protocol.TopicRouteData)
	}
	for brokerName, group := range t.absent {
		if q, ok := group.Topics[name]; ok {
			route.AbsentQueueDatas = append(route.AbsentQueueDatas, protocol.QueueData{
				BrokerName: brokerName, ReadQueueNums: q[0], WriteQueueNums: q[1], Perm: q[2], TopicSysFlag: q[3],
			})
		}
	}
	slices.SortFunc(route.AbsentQueueDatas, func(a, b protocol.QueueData) int { return strings.Compare(a.BrokerName, b.BrokerName) })
	return route, found || len(route.AbsentQueueDatas) > 0
}

// records returns a copy of the queues of all groups, registered or absent.
func (t *RouteTable) records() groupRecords {
	t.mu.RLock()
	defer t.mu.RUnlock()
	all := make(groupRecords)
	for name, group := range t.absent {
		group.Topics = maps.Clone(group.Topics)
		all[name] = group
	}
	for name, b := range t.brokers {
		all.open(name, b.cluster, b.addrs[b.minID()])
	}
	for name, tp := range t.topics {
		for _, q := range tp.queues {
			all[q.BrokerName].Topics[name] = recordOf(q)
		}
	}
	return all
}

package lookup

import (
	"cmp"
	"slices"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// maxLogicalQueues bounds the queue count that a static topic's mapping can state.
const maxLogicalQueues = 1 << 16

// A Route says which queues a topic has, and where their masters are.
type Route struct {
	Topic   string
	Brokers []*Broker // sorted by name; includes those that are away, if the request has asked for them
	Static  bool      // the topic's queues are logical, and each has the name of the broker that leads it
	Data    *protocol.TopicRouteData
}

// A Broker is one broker group's share of a topic.
type Broker struct {
	Name        string
	Address     string // of the master; "" while there is none
	Read, Write int32  // physical queues; 0 without the permission
	Away        bool   // no member is registered
}

// Decode returns the route in a name server's response, or the response's error.
func Decode(topic string, resp *protocol.Command) (*Route, error) {
	data := new(protocol.TopicRouteData)
	if err := cmp.Or(resp.Err(), protocol.Unmarshal(resp.Body, data)); err != nil {
		return nil, err
	}
	return NewRoute(topic, data), nil
}

// NewRoute returns the route that data describes.
func NewRoute(topic string, data *protocol.TopicRouteData) *Route {
	r := &Route{Topic: topic, Static: len(data.TopicQueueMappingByBroker) > 0, Data: data}
	for i, q := range slices.Concat(data.QueueDatas, data.AbsentQueueDatas) {
		b := &Broker{Name: q.BrokerName, Away: i >= len(data.QueueDatas)}
		if q.Perm&protocol.PermRead != 0 {
			b.Read = max(q.ReadQueueNums, 0)
		}
		if q.Perm&protocol.PermWrite != 0 {
			b.Write = max(q.WriteQueueNums, 0)
		}
		r.Brokers = append(r.Brokers, b)
	}
	slices.SortFunc(r.Brokers, func(a, b *Broker) int { return cmp.Compare(a.Name, b.Name) })
	for _, b := range data.BrokerDatas {
		r.Broker(b.BrokerName).Address = b.BrokerAddrs[0]
	}
	return r
}

// Broker returns the broker of a name. One that is not in the route has neither a master nor queues.
func (r *Route) Broker(name string) *Broker {
	if i, ok := slices.BinarySearchFunc(r.Brokers, name, func(b *Broker, name string) int { return cmp.Compare(b.Name, name) }); ok {
		return r.Brokers[i]
	}
	return &Broker{Name: name}
}

// Readable returns the queues that can be read now, at a master or a slave.
func (r *Route) Readable() (queues Queues) {
	if r.Static {
		return slices.DeleteFunc(r.Data.LogicalQueues(r.Topic), func(q protocol.MessageQueue) bool { return r.Broker(q.BrokerName).Read == 0 })
	}
	for _, b := range r.Brokers {
		if !b.Away {
			queues = queues.Append(r.Topic, b.Name, b.Read)
		}
	}
	return queues
}

// Writable returns the queues among which ordering keys are divided. A queue keeps its place while its broker is
// away or has no master, so that no key moves. So does a logical queue without a writable leader; its broker name is "".
func (r *Route) Writable() (queues Queues) {
	if r.Static {
		return r.writableLogical()
	}
	for _, b := range r.Brokers {
		queues = queues.Append(r.Topic, b.Name, b.Write)
	}
	return queues
}

func (r *Route) writableLogical() Queues {
	var total int32
	for _, m := range r.Data.TopicQueueMappingByBroker {
		total = max(total, min(m.TotalQueues, maxLogicalQueues))
	}
	queues := Queues{}.Append(r.Topic, "", total)
	for _, q := range r.Data.LogicalQueues(r.Topic) {
		if q.QueueID >= 0 && q.QueueID < total && r.Broker(q.BrokerName).Write > 0 {
			queues[q.QueueID] = q
		}
	}
	return queues
}

// Queues are sorted by broker name and id. Logical ones are sorted by id alone, so that a move keeps their order.
type Queues []protocol.MessageQueue

// Append appends the first count queues of a broker.
func (q Queues) Append(topic, broker string, count int32) Queues {
	for id := range count {
		q = append(q, protocol.MessageQueue{Topic: topic, BrokerName: broker, QueueID: id})
	}
	return q
}

// OfKey returns the queue of an ordering key. q must come from Route.Writable, and must not be empty.
func (q Queues) OfKey(key []byte) protocol.MessageQueue { return q[message.QueueOf(key, len(q))] }

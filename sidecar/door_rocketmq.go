package sidecar

import (
	"context"
	"net"
	"slices"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// rocketDoor makes the engine's port also answer what clients ask a name server,
// with itself as the one broker there is. So a stock client needs only this
// address, as its name server's.
type rocketDoor struct {
	topics    *topics.Table
	ensure    func(ctx context.Context, topic string, inspecting bool) (*topics.Topic, bool)
	announce  func(topic string) (*topics.Topic, bool) // called before a topic's route is sent
	suspended func() error
	cluster   string
	name      string
	address   func() string

	replicated bool
	term       int64 // in which this sidecar is the master
}

// routes is the door's part of the request table.
func (d *rocketDoor) routes() remoting.Table {
	return remoting.Table{
		protocol.GetRouteInfoByTopic:           {Handler: d.route},
		protocol.GetBrokerClusterInfo:          {Handler: d.clusterInfo},
		protocol.GetAllTopicListFromNameServer: {Handler: d.topicList},
	}
}

// brokerData leads a client that came over a unix socket back to it.
func (d *rocketDoor) brokerData(c *remoting.Conn) protocol.BrokerData {
	address := d.address()
	if local, ok := c.Socket().LocalAddr().(*net.UnixAddr); ok {
		address = sockets.Address(local)
	}
	return protocol.BrokerData{Cluster: d.cluster, BrokerName: d.name, BrokerAddrs: map[int64]string{0: address}}
}

func (d *rocketDoor) route(ctx context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var h protocol.GetRouteInfoRequest
	if err := req.DecodeHeader(&h); err != nil {
		return nil, err
	}
	_, inspecting := req.Fields.Get(lookup.FieldInspect)
	topic, ok := d.topics.Get(h.Topic)
	if !ok && message.ValidateTopic(h.Topic) == nil {
		if err := d.suspended(); err != nil { // creating the topic would wait for the slaves
			return nil, protocol.Errorf(protocol.ServiceNotAvailable, "service not available now. %v", err)
		}
		topic, ok = d.ensure(ctx, h.Topic, inspecting || h.Topic == lookup.ProbeTopic)
	}
	if ok && !inspecting {
		topic, ok = d.announce(topic.Name)
	}
	if !ok {
		return nil, protocol.Errorf(protocol.TopicNotExist, "No topic route info in name server for the topic: %s", h.Topic)
	}
	route := protocol.TopicRouteData{
		QueueDatas: []protocol.QueueData{{
			BrokerName: d.name, ReadQueueNums: topic.ReadQueueNums, WriteQueueNums: topic.WriteQueueNums,
			Perm: topic.Perm, TopicSysFlag: topic.TopicSysFlag,
		}},
		BrokerDatas:       []protocol.BrokerData{d.brokerData(c)},
		FilterServerTable: map[string][]string{},
	}
	encode := protocol.Marshal
	if !h.AcceptStandardJSONOnly && req.Version < protocol.Version4_9_4 {
		encode = protocol.MarshalFastjson
	}
	body, err := encode(&route)
	if err != nil {
		return nil, err
	}
	response := protocol.NewResponse(protocol.Success, "", nil, body)
	if _, asked := req.Fields.Get(protocol.FieldMastersSeen); asked && d.replicated {
		protocol.RouteTerms{Terms: map[string]int64{d.name: d.term}, EdgePair: true}.AddTo(response)
	}
	return response, nil
}

func (d *rocketDoor) clusterInfo(_ context.Context, c *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
	return protocol.NewJSONResponse(nil, protocol.ClusterInfo{
		BrokerAddrTable:  map[string]protocol.BrokerData{d.name: d.brokerData(c)},
		ClusterAddrTable: map[string][]string{d.cluster: {d.name}},
	})
}

func (d *rocketDoor) topicList(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	configs, _ := d.topics.Snapshot()
	list := protocol.TopicList{TopicList: make([]string, 0, len(configs))}
	for name := range configs {
		list.TopicList = append(list.TopicList, name)
	}
	slices.Sort(list.TopicList)
	return protocol.NewJSONResponse(nil, list)
}

package admin

import (
	"context"
	"log/slog"
	"slices"

	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// topicAdmin answers operators about topics: 17, 18, 21, 215, 305 and 351.
type Topics struct {
	topics  *topics.Table
	remover *remover
	address func() string
	log     *slog.Logger
	around  func([]protocol.TopicConfig, func() error) error // Options.UpdateTopics

	registrar *routing.Registrar
}

// Update answers 17: it creates a topic or changes one.
func (a *Topics) Update(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.CreateTopicRequest) (*protocol.Command, error) {
	config, err := configOf(h)
	if err == nil {
		err = a.apply(config)
	}
	if err != nil {
		return nil, err
	}
	a.showQueues(h.Topic)
	return handler.Success(), nil
}

// configOf returns the settings that a request asks for. Their attributes are changes.
func configOf(h *protocol.CreateTopicRequest) (protocol.TopicConfig, error) {
	attributes, err := topics.ParseAttributes(h.Attributes)
	return protocol.TopicConfig{
		TopicName: h.Topic, ReadQueueNums: h.ReadQueueNums, WriteQueueNums: h.WriteQueueNums, Perm: h.Perm,
		TopicFilterType: h.TopicFilterType, TopicSysFlag: h.TopicSysFlag.Or(0), Order: h.Order, Attributes: attributes,
	}, err
}

// showQueues lets who waits for messages of a topic look again, at all queues that it has
// now.
func (a *Topics) showQueues(topic string) {
	if queue := a.remover.spool.LookupQueue([]byte(topic), 0); queue != nil {
		queue.Call()
	}
}

// UpdateList answers 18: it does the same for several topics, or for none of them.
func (a *Topics) UpdateList(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var list protocol.TopicConfigList
	if err := protocol.UnmarshalRequest(req.Body, &list); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "topic settings: %v", err)
	}
	if err := a.apply(list.TopicConfigList...); err != nil {
		return nil, err
	}
	for i := range list.TopicConfigList {
		a.showQueues(list.TopicConfigList[i].TopicName)
	}
	return handler.Success(), nil
}

// Delete answers 215.
func (a *Topics) Delete(ctx context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.TopicRequest) (*protocol.Command, error) {
	if err := message.ValidateTopic(h.Topic); err != nil {
		if _, ok := a.topics.Get(h.Topic); !ok {
			return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
		}
	}
	retries := a.retries(h.Topic)
	for _, name := range append([]string{h.Topic}, retries...) {
		if err := a.remover.remove(ctx, name); err != nil {
			return nil, err
		}
	}
	a.log.Info("topic deleted", "topic", h.Topic, "with", retries)
	return handler.Success(), nil
}

// retries lists the topics where messages of a topic wait that groups have popped and not
// acknowledged.
func (a *Topics) retries(topic string) (names []string) {
	for _, group := range a.remover.offsets.Groups(topic) {
		names = append(names, a.remover.popRetries(group, topic)...)
	}
	return names
}

// All answers 21: the table, or a page of it, and its version.
func (a *Topics) All(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GetAllTopicConfigRequest) (*protocol.Command, error) {
	configs, version := a.topics.Snapshot()
	table := protocol.TopicConfigSerializeWrapper{TopicConfigTable: page(pager{h.TopicSeq, h.DataVersion}, configs, version), DataVersion: version}
	if err := a.addMappings(&table); err != nil {
		return nil, err
	}
	return protocol.NewJSONResponse(&protocol.GetAllTopicConfigResponse{TotalTopicNum: protocol.Some(int32(len(configs)))}, table)
}

// Config answers 351.
func (a *Topics) Config(_ context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.TopicRequest) (*protocol.Command, error) {
	topic, ok := a.topics.Get(h.Topic)
	if !ok {
		return nil, protocol.Errorf(protocol.TopicNotExist, "No topic in this broker. topic: %s", h.Topic)
	}
	config := protocol.TopicConfigAndQueueMapping{TopicConfig: topic.TopicConfig}
	if logical, _ := req.Fields.Get(protocol.FieldLogical); string(logical) == "true" {
		config.MappingDetail = topic.Mapping.Detail()
	}
	return protocol.NewJSONResponse(nil, config)
}

// System answers 305.
func (a *Topics) System(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	list := protocol.TopicList{TopicList: []string{}, BrokerAddr: a.address()}
	for name, topic := range a.topics.View().All() {
		if topic.System {
			list.TopicList = append(list.TopicList, name)
		}
	}
	slices.Sort(list.TopicList)
	return protocol.NewJSONResponse(nil, list)
}

// UpdateStatic serves 513.
func (a *Topics) UpdateStatic(ctx context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.CreateTopicRequest) (*protocol.Command, error) {
	var detail protocol.TopicQueueMappingDetail
	if err := protocol.UnmarshalRequest(req.Body, &detail); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "mapping of a static topic: %v", err)
	}
	config, err := configOf(h)
	if err == nil {
		err = a.topics.UpdateStatic(config, detail, h.Force)
	}
	if err != nil {
		return nil, err
	}
	a.log.Info("static topic updated", "topic", h.Topic, "epoch", detail.Epoch, "force", h.Force)
	for id := range h.ReadQueueNums { // long polls may wait for a queue that has moved
		if queue := a.remover.spool.LookupQueue([]byte(h.Topic), id); queue != nil {
			queue.Call()
		}
	}
	// The next step of a move stops the old leader, so the route must name the new one by then.
	a.registrar.Await(ctx)
	return handler.Success(), nil
}

// addMappings adds the mappings of the static topics in a response to 21, for Apache's slaves.
func (a *Topics) addMappings(table *protocol.TopicConfigSerializeWrapper) (err error) {
	mappings := map[string]protocol.RawBody{}
	for name := range table.TopicConfigTable {
		if topic, ok := a.topics.Get(name); ok && topic.Mapping != nil {
			if mappings[name], err = protocol.Marshal(topic.Mapping.Detail()); err != nil {
				return err
			}
		}
	}
	if len(mappings) > 0 {
		table.TopicQueueMappingDetailMap, table.MappingDataVersion = mappings, &table.DataVersion
	}
	return nil
}

// apply creates or changes topics for an operator, through Options.UpdateTopics if that is set.
func (a *Topics) apply(configs ...protocol.TopicConfig) error {
	update := func() error { return a.topics.Update(configs...) }
	if a.around == nil {
		return update()
	}
	return a.around(configs, update)
}

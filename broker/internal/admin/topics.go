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

// Topics serves the requests that list, create, change and delete topics.
type Topics struct {
	topics     *topics.Table
	deleter    *topicDeleter
	address    func() string
	log        *slog.Logger
	wrapUpdate func([]protocol.TopicConfig, func() error) error // Options.UpdateTopics

	registrar *routing.Registrar
}

// Update creates or changes a topic (17).
func (t *Topics) Update(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.CreateTopicRequest) (*protocol.Command, error) {
	config, err := configOf(h)
	if err == nil {
		err = t.apply(config)
	}
	if err != nil {
		return nil, err
	}
	t.wakeLongPolls(h.Topic)
	return handler.Success(), nil
}

// configOf returns the settings in a request. Their attributes are changes to the current ones.
func configOf(h *protocol.CreateTopicRequest) (protocol.TopicConfig, error) {
	attributes, err := topics.ParseAttributes(h.Attributes)
	return protocol.TopicConfig{
		TopicName: h.Topic, ReadQueueNums: h.ReadQueueNums, WriteQueueNums: h.WriteQueueNums, Perm: h.Perm,
		TopicFilterType: h.TopicFilterType, TopicSysFlag: h.TopicSysFlag.Or(0), Order: h.Order, Attributes: attributes,
	}, err
}

// wakeLongPolls wakes the long polls of a topic's first queue, so that they notice a changed number of queues.
func (t *Topics) wakeLongPolls(topic string) {
	if queue := t.deleter.spool.LookupQueue([]byte(topic), 0); queue != nil {
		queue.Wake()
	}
}

// UpdateList creates or changes several topics (18): all of them, or none.
func (t *Topics) UpdateList(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var list protocol.TopicConfigList
	if err := protocol.UnmarshalRequest(req.Body, &list); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "topic settings: %v", err)
	}
	if err := t.apply(list.TopicConfigList...); err != nil {
		return nil, err
	}
	for i := range list.TopicConfigList {
		t.wakeLongPolls(list.TopicConfigList[i].TopicName)
	}
	return handler.Success(), nil
}

// Delete deletes a topic with its messages, its offsets and its pop retry topics (215).
func (t *Topics) Delete(ctx context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.TopicRequest) (*protocol.Command, error) {
	if err := message.ValidateTopic(h.Topic); err != nil {
		if _, ok := t.topics.Get(h.Topic); !ok {
			return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
		}
	}
	retries := t.retryTopics(h.Topic)
	for _, name := range append([]string{h.Topic}, retries...) {
		if err := t.deleter.deleteTopic(ctx, name); err != nil {
			return nil, err
		}
	}
	t.log.Info("topic deleted", "topic", h.Topic, "with", retries)
	return handler.Success(), nil
}

// retryTopics returns the pop retry topics of all groups that have consumed a topic.
func (t *Topics) retryTopics(topic string) (names []string) {
	for _, group := range t.deleter.offsets.Groups(topic) {
		names = append(names, t.deleter.popRetryTopics(group, topic)...)
	}
	return names
}

// All returns the topic table or a page of it, and its version (21).
func (t *Topics) All(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GetAllTopicConfigRequest) (*protocol.Command, error) {
	configs, version := t.topics.Snapshot()
	table := protocol.TopicConfigSerializeWrapper{TopicConfigTable: page(pageRequest{h.TopicSeq, h.DataVersion}, configs, version), DataVersion: version}
	if err := t.addMappings(&table); err != nil {
		return nil, err
	}
	return protocol.NewJSONResponse(&protocol.GetAllTopicConfigResponse{TotalTopicNum: protocol.Some(int32(len(configs)))}, table)
}

// Config returns a topic's settings (351), and its mapping if that is requested.
func (t *Topics) Config(_ context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.TopicRequest) (*protocol.Command, error) {
	topic, ok := t.topics.Get(h.Topic)
	if !ok {
		return nil, protocol.Errorf(protocol.TopicNotExist, "No topic in this broker. topic: %s", h.Topic)
	}
	config := protocol.TopicConfigAndQueueMapping{TopicConfig: topic.TopicConfig}
	if logical, _ := req.Fields.Get(protocol.FieldLogical); string(logical) == "true" {
		config.MappingDetail = topic.Mapping.Detail()
	}
	return protocol.NewJSONResponse(nil, config)
}

// System returns the names of the system topics (305).
func (t *Topics) System(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	list := protocol.TopicList{TopicList: []string{}, BrokerAddr: t.address()}
	for name, topic := range t.topics.View().All() {
		if topic.System {
			list.TopicList = append(list.TopicList, name)
		}
	}
	slices.Sort(list.TopicList)
	return protocol.NewJSONResponse(nil, list)
}

// UpdateStatic creates or changes a static topic (513), and waits briefly until the name servers have it.
func (t *Topics) UpdateStatic(ctx context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.CreateTopicRequest) (*protocol.Command, error) {
	var detail protocol.TopicQueueMappingDetail
	if err := protocol.UnmarshalRequest(req.Body, &detail); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "mapping of a static topic: %v", err)
	}
	config, err := configOf(h)
	if err == nil {
		err = t.topics.UpdateStatic(config, detail, h.Force)
	}
	if err != nil {
		return nil, err
	}
	t.log.Info("static topic updated", "topic", h.Topic, "epoch", detail.Epoch, "force", h.Force)
	for id := range h.ReadQueueNums { // long polls may wait for a queue that has moved
		if queue := t.deleter.spool.LookupQueue([]byte(h.Topic), id); queue != nil {
			queue.Wake()
		}
	}
	// The next step of a move stops the old leader, so the route must name the new one by then.
	t.registrar.Await(ctx)
	return handler.Success(), nil
}

// addMappings adds the mappings of the static topics in a response to 21, for Apache's slaves.
func (t *Topics) addMappings(table *protocol.TopicConfigSerializeWrapper) (err error) {
	mappings := map[string]protocol.RawBody{}
	for name := range table.TopicConfigTable {
		if topic, ok := t.topics.Get(name); ok && topic.Mapping != nil {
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

// apply creates or changes topics, through Options.UpdateTopics if that is set.
func (t *Topics) apply(configs ...protocol.TopicConfig) error {
	update := func() error { return t.topics.Update(configs...) }
	if t.wrapUpdate == nil {
		return update()
	}
	return t.wrapUpdate(configs, update)
}

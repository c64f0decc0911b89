package routing

import (
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
)

// A topicSet is what a registration publishes: the broker's topics, and the permission that limits each of them.
type topicSet struct {
	topics     *topics.View
	permission int32
}

// changedSince returns the settings of the topics that are new or changed since an earlier view.
func (s topicSet) changedSince(before *topics.View) map[string]protocol.TopicConfig {
	configs := make(map[string]protocol.TopicConfig, max(0, s.topics.Len()-before.Len()))
	for name, topic := range s.topics.Since(before) {
		config := topic.TopicConfig
		if s.permission != protocol.PermRead|protocol.PermWrite {
			config.Perm &= s.permission
		}
		configs[name] = config
	}
	return configs
}

// A registration is an encoded request to a name server.
type registration struct {
	header protocol.RegisterBrokerRequest
	body   []byte
}

// encodeAll returns a complete registration. It reuses the last one if the topics are the same, because name servers
// recognize identical bytes.
func (r *Registrar) encodeAll(current topicSet) (registration, error) {
	r.topicsMu.Lock()
	defer r.topicsMu.Unlock()
	if r.completeTopics == current {
		return r.complete, nil
	}
	reg, err := r.encode(current.topics, current.changedSince(new(topics.View)), true)
	if err == nil {
		r.complete, r.completeTopics = reg, current
	}
	return reg, err
}

func (r *Registrar) encode(view *topics.View, configs map[string]protocol.TopicConfig, complete bool) (registration, error) {
	body := protocol.RegisterBrokerBody{FilterServerList: []string{}}
	body.TopicConfigSerializeWrapper.DataVersion = r.version(view)
	mappings := map[string]protocol.TopicQueueMappingInfo{}
	for name := range configs {
		if mapping := view.Get(name).Mapping; mapping != nil {
			mappings[name] = mapping.Info()
		}
	}
	body.TopicConfigSerializeWrapper.TopicQueueMappingInfoMap = mappings
	body.TopicConfigSerializeWrapper.TopicConfigTable = configs
	reg := registration{header: r.header}
	// A slave's copy may be empty or old, so it must not remove topics from the routes.
	reg.header.Complete, reg.header.Compressed = complete && r.slave == nil, len(configs) > maxUncompressedTopics
	var err error
	reg.body, err = body.Encode(reg.header.Compressed)
	reg.header.BodyCRC32 = protocol.BodyCRC32(reg.body)
	return reg, err
}

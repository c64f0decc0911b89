package mqtt

const (
	maxAliases = 1024
	// aliasBytes is the size of the property Topic Alias.
	aliasBytes = 3
)

// An aliasTable has the topic aliases of one connection. The first topics keep them: with more topics than aliases,
// reusing the oldest one would never save a byte for sensors that report in turn.
type aliasTable map[string]*topicAlias

type topicAlias struct {
	number uint16
	known  bool // the server has accepted a message that has both, so later ones need no topic
}

// apply returns p with an alias if the limits allow one.
func (t aliasTable) apply(p publication, l *limits) publication {
	alias := t[p.topic]
	if alias == nil {
		if len(t) >= l.aliasLimit || len(p.topic) <= aliasBytes {
			return p
		}
		alias = &topicAlias{number: uint16(len(t) + 1)}
		t[p.topic] = alias
	}
	aliased := p
	aliased.alias = alias.number
	if alias.known {
		aliased.topic = ""
	}
	if aliased.size() > l.maxPacket {
		return p
	}
	return aliased
}

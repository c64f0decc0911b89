package namesrv

import (
	"encoding/binary"

	"github.com/sluicemq/sluice/protocol"
)

// answers are the bodies of route answers by what they tell of queues. A topic's
// name is not in its route: those with the same queues on the same brokers, as
// nearly all have, share one. They are forgotten when anything of a broker changes.
type answers map[string][]byte

const maxAnswers = 1 << 12

// brokerChangedLocked outdates the routes that name a broker.
func (t *RouteTable) brokerChangedLocked(name string) {
	clear(t.answers)
	t.changes.Add(name)
}

// key appends what sets the route of a topic apart.
func (tp *topic) key(dst []byte, strict bool) []byte {
	for _, q := range tp.queues {
		dst = append(dst, q.BrokerName...)
		for _, n := range [...]int32{0, q.ReadQueueNums, q.WriteQueueNums, q.Perm, q.TopicSysFlag} {
			dst = binary.BigEndian.AppendUint32(dst, uint32(n))
		}
	}
	if strict {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// encodeRoute writes a route answer: strict JSON, or the form with unquoted
// integer keys that clients before 4.9.4 parse.
func encodeRoute(route *protocol.TopicRouteData, strict bool) ([]byte, error) {
	if strict {
		return protocol.Marshal(route)
	}
	return protocol.MarshalFastjson(route)
}

// EncodedRoute is Route as the body of an answer, which must not be changed.
func (t *RouteTable) EncodedRoute(name string, strict bool) ([]byte, bool, error) {
	var room [128]byte
	t.mu.RLock()
	tp := t.topics[name]
	if tp == nil {
		t.mu.RUnlock()
		return nil, false, nil
	}
	body, kept := t.answers[string(tp.key(room[:0], strict))]
	kept = kept && len(tp.mapping) == 0
	t.mu.RUnlock()
	if kept {
		return body, true, nil
	}
	return t.encodeAnswer(name, strict)
}

// encodeAnswer makes a route answer and keeps it, but that of a static topic.
func (t *RouteTable) encodeAnswer(name string, strict bool) ([]byte, bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	route, ok := t.routeLocked(name)
	if !ok {
		return nil, false, nil
	}
	body, err := encodeRoute(route, strict)
	if err != nil {
		return nil, false, err
	}
	if tp := t.topics[name]; len(tp.mapping) == 0 {
		if len(t.answers) >= maxAnswers {
			clear(t.answers)
		}
		t.answers[string(tp.key(nil, strict))] = body
	}
	return body, true, nil
}

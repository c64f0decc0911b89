package upstream

import (
	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
)

// chooseTarget returns the upstream queue of a source. route has at least one writable queue. The caller
// holds st.mu, and saves the result as st.Target before it sends.
func (s *RocketMQ) chooseTarget(st *deliveryState, route *client.Route) protocol.MessageQueue {
	return route.Write[st.Source.Queue%len(route.Write)]
}

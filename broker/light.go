package broker

import (
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// maxLightQueues is how many there may be, as on Apache's broker: names are all that it
// takes to make one.
const maxLightQueues = 20_000

// lightQueues are queues that a message can be in beside its own: a gateway keeps one for
// each of very many devices, and a message to a thousand of them is stored once.
type lightQueues struct {
	spool *spool.Spool
	max   int
}

// known tells whether there is a light queue of that name, or room for another.
func (l *lightQueues) known(name string) bool {
	return message.ValidateTopic(name) == nil && (l.spool.LookupQueue([]byte(name), 0) != nil || l.spool.LightQueues() < l.max)
}

// of returns the light queues that a message asks to be in.
func (l *lightQueues) of(properties []byte) ([]*spool.Queue, error) {
	names, err := message.LightQueueNames(properties)
	if err != nil {
		return nil, protocol.Errorf(protocol.MessageIllegal, "%v", err)
	}
	queues := make([]*spool.Queue, len(names))
	for i, name := range names {
		if !l.known(name) {
			return nil, protocol.Errorf(protocol.SystemError, "[LMQ_CONSUME_QUEUE_NUM_EXCEEDED]there are %d light queues, as many as may, and %s is none of them", l.max, name)
		}
		queues[i] = l.spool.Queue(name, 0)
	}
	return queues, nil
}

// mayReach decides whether who made a request may send to the light queues that its message
// names: a rule was asked about the message's topic alone.
func (a *admission) mayReach(conn *remoting.Conn, req *protocol.Command, properties []byte) error {
	for name := range message.NamedLightQueues(properties) {
		if len(name) == 0 {
			continue
		}
		if err := a.access.MaySendTo(conn, req, name); err != nil {
			return err
		}
	}
	return nil
}

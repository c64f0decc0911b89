package client

import (
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/protocol/message"
)

// A Selector chooses the queue of a message. Retries stay with that queue.
type Selector interface {
	// Select returns an index into queues, which is sorted and never empty; its topic names include the
	// namespace. Select must be quick and safe for concurrent use. It must not change its arguments or send.
	Select(m *Message, queues []Queue) int
}

// SelectorFunc adapts a function to a Selector.
type SelectorFunc func(m *Message, queues []Queue) int

// Select calls f.
func (f SelectorFunc) Select(m *Message, queues []Queue) int { return f(m, queues) }

// SelectByHash returns a Selector that chooses the queue that Java's SelectMessageQueueByHash
// chooses for the string key(m).
func SelectByHash(key func(*Message) string) Selector {
	return SelectorFunc(func(m *Message, queues []Queue) int {
		return int(message.QueueOf([]byte(key(m)), len(queues)))
	})
}

var errNoWritableQueue = errors.New("no queue can be written")

// unwritable returns the error of a send by a route without writable queues.
func (r *Route) unwritable() error {
	if r.lacksMaster() {
		return fmt.Errorf("send to %s: %w: %w", r.Topic, errNoWritableQueue, errNoMaster)
	}
	return fmt.Errorf("send to %s: %w: the topic or its brokers are read-only", r.Topic, errNoWritableQueue)
}

// A placement is the queue chosen for a request.
type placement struct {
	route *Route // has the address of the queue's broker; nil until a queue is chosen
	queue Queue
	fixed bool // an ordering key or a Selector chose the queue, so retries must keep it
}

// place chooses the queue of m. Round robin skips the broker named avoid if there is another.
func (p *Producer) place(route *Route, m *Message, avoid string) (placement, error) {
	queues := route.Write
	if len(queues) == 0 {
		return placement{}, route.unwritable()
	}
	if p.o.Selector != nil {
		i := p.o.Selector.Select(m, queues)
		if i < 0 || i >= len(queues) {
			return placement{}, fmt.Errorf("send to %s: the selector chose index %d of %d queues", route.Topic, i, len(queues))
		}
		return placement{route, queues[i], true}, nil
	}
	if key, ok := message.Property(m.Properties, message.PropertyShardingKey); ok {
		return placement{route, queues[message.QueueOf(key, len(queues))], true}, nil
	}
	return placement{route, p.nextQueue(queues, func(broker string) bool { return broker == avoid }), false}, nil
}

// nextQueue returns the next queue in turn whose broker is not avoided, or the next in turn if all are.
func (p *Producer) nextQueue(queues []Queue, avoided func(broker string) bool) Queue {
	n, start := uint32(len(queues)), p.next.Add(1)
	for i := range n {
		if q := queues[(start+i)%n]; !avoided(q.BrokerName) {
			return q
		}
	}
	return queues[start%n]
}

// follow adopts a newer route, unless the queue's broker has left it: the old address may still work.
func (at *placement) follow(route *Route) {
	if _, ok := route.Master(at.queue.BrokerName); ok {
		at.route = route
	}
}

// followKnownRoute makes a placement follow its topic's route, or that of the template while the topic is new.
// It asks no name server.
func (p *Producer) followKnownRoute(at *placement) {
	if route := p.c.routes.get(at.queue.Topic); route != nil {
		at.follow(route)
	} else if template := p.c.routes.get(p.c.ns.wrap(p.o.template())); template != nil && at.route.Provisional {
		at.follow(template.provisional(at.queue.Topic, int32(p.o.DefaultQueues)))
	}
}

package client

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Selector chooses the queue of a message. Retries stay with that queue. It is also offered the queues
// of brokers that are away, so that its keys do not move.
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

// place chooses the queue of m.
func (p *Producer) place(route *Route, m *Message, wish brokerWish) (placement, error) {
	if len(route.Write) == 0 {
		return placement{}, route.unwritable()
	}
	queues := route.writable
	if p.o.Selector != nil {
		i := p.o.Selector.Select(m, queues)
		if i < 0 || i >= len(queues) {
			return placement{}, fmt.Errorf("send to %s: the selector chose index %d of %d queues", route.Topic, i, len(queues))
		}
		return placement{route, queues[i], true}, nil
	}
	if key, ok := message.Property(m.Properties, message.PropertyShardingKey); ok {
		return placement{route, queues.OfKey(key), true}, nil
	}
	if len(queues) > 1 && lookup.IsCommandTopic(m.Topic) {
		p.orderWarning.Do(func() {
			p.c.o.Logger.Warn("commands can arrive out of order, because their topic has several queues; give them the edge's id as the ordering key",
				"topic", m.Topic, "queues", len(queues))
		})
	}
	return placement{route, p.nextQueue(route, wish), false}, nil
}

// A brokerWish says which brokers suit a request that any queue suits.
type brokerWish struct {
	failed string // name of the broker at which its last attempt has failed
	timer  bool   // see needsTimer
}

// A brokerRank orders brokers for a request; the lowest is best.
type brokerRank int

const (
	rankHealthy brokerRank = iota
	rankPaused             // another request has just failed there
	rankFailed             // this request has
	rankHung
	rankNoTimers
)

func (p *Producer) rank(route *Route, broker string, wish brokerWish) brokerRank {
	addr, _ := route.Master(broker)
	switch s := p.c.server(addr); {
	case wish.timer && isApache4(s.version.Load()):
		return rankNoTimers
	case s.hung.Load() && p.c.isHung(addr):
		return rankHung
	case broker == wish.failed:
		return rankFailed
	case s.paused():
		return rankPaused
	}
	return rankHealthy
}

// nextQueue returns the next writable queue in turn among those of the best brokers.
func (p *Producer) nextQueue(route *Route, wish brokerWish) Queue {
	n, start := uint32(len(route.Write)), p.next.Add(1)
	if len(route.brokers) == 1 {
		return route.Write[start%n]
	}
	skipped, best := uint32(0), rankNoTimers+1
	for i := uint32(0); i < n && best != rankHealthy; i++ {
		if rank := p.rank(route, route.Write[(start+i)%n].BrokerName, wish); rank < best {
			skipped, best = i, rank
		}
	}
	p.next.Add(skipped) // or the queue after the skipped ones would get all their turns
	return route.Write[(start+skipped)%n]
}

// canMove reports whether a request can go to another broker, which is likely to store it in less than limit.
func (p *Producer) canMove(at *placement, out *outgoing, limit time.Duration) bool {
	if at.fixed || len(at.route.brokers) == 1 {
		return false
	}
	return slices.ContainsFunc(at.route.Write, func(q Queue) bool {
		if q.QueueID != 0 || q.BrokerName == at.queue.BrokerName {
			return false
		}
		addr, _ := at.route.Master(q.BrokerName)
		return p.rank(at.route, q.BrokerName, brokerWish{timer: out.timer}) < rankHung && time.Duration(p.c.server(addr).lastSend.Load()) < limit
	})
}

// follow adopts a newer route, unless the queue's broker has left it: the old address may still work.
func (at *placement) follow(route *Route) {
	if route.static && route != at.route {
		at.queue = withLeader(at.queue, route.Write)
	}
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

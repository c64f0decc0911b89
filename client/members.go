package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// members are the producer groups and the consumers that live on a client:
// what its heartbeats report.
type members struct {
	mu        sync.Mutex
	producers map[string][]*Producer // by group
	consumers []*member
	closed    bool // to new consumers

	reporting longlock.Mutex // held during a periodic heartbeat
}

func (m *members) addProducer(p *Producer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.producers == nil {
		m.producers = make(map[string][]*Producer)
	}
	m.producers[p.o.Group] = append(m.producers[p.o.Group], p)
}

// removeProducer reports whether p was the last producer of its group.
func (m *members) removeProducer(p *Producer) (last bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	group := m.producers[p.o.Group]
	if len(group) == 1 && group[0] == p {
		delete(m.producers, p.o.Group)
		return true
	}
	if i := slices.Index(group, p); i >= 0 {
		m.producers[p.o.Group] = slices.Delete(group, i, i+1)
	}
	return false
}

// producersOf returns the open producers of a group.
func (m *members) producersOf(group string) []*Producer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.producers[group])
}

func (m *members) allProducers() []*Producer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Concat(slices.Collect(maps.Values(m.producers))...)
}

// addConsumer rejects a second consumer of a group, because a broker would take both for one member.
// Consumers with assigned queues are no members, so any number of them may share a group.
func (m *members) addConsumer(added *member) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return errClientClosed
	}
	if !added.o.manualAssign && m.consumerLocked(added.o.group) != nil {
		return fmt.Errorf("group %s has a consumer on this client already; a second member needs its own client", added.o.group)
	}
	m.consumers = append(m.consumers, added)
	return nil
}

func (m *members) removeConsumer(removed *member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.consumers = slices.DeleteFunc(m.consumers, func(other *member) bool { return other == removed })
}

// closeToConsumers rejects further consumers and returns the present ones.
func (m *members) closeToConsumers() []*member {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	return slices.Clone(m.consumers)
}

func (m *members) allConsumers() []*member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.consumers)
}

// consumer returns the client's member of a group, or nil.
func (m *members) consumer(group string) *member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.consumerLocked(group)
}

func (m *members) consumerLocked(group string) *member {
	for _, c := range m.consumers {
		if c.o.group == group && !c.o.manualAssign {
			return c
		}
	}
	return nil
}

// awaitHeartbeat waits for the periodic heartbeat in flight, which could undo an unregistration.
func (m *members) awaitHeartbeat() {
	m.reporting.Lock()
	m.reporting.Unlock()
}

func (m *members) producerGroups() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.producers))
}

// heartbeat is the report of all members; nil when there is none.
func (m *members) heartbeat(clientID string) *protocol.HeartbeatData {
	m.mu.Lock()
	defer m.mu.Unlock()
	data := &protocol.HeartbeatData{
		ClientID:        clientID,
		ProducerDataSet: []protocol.ProducerData{},
		ConsumerDataSet: []protocol.ConsumerData{},
	}
	for _, group := range slices.Sorted(maps.Keys(m.producers)) {
		data.ProducerDataSet = append(data.ProducerDataSet, protocol.ProducerData{GroupName: heartbeatGroup(m.producers[group])})
	}
	for _, c := range m.consumers {
		if !c.o.manualAssign && !c.leaving.Load() {
			data.ConsumerDataSet = append(data.ConsumerDataSet, c.heartbeat())
		}
	}
	if len(data.ProducerDataSet)+len(data.ConsumerDataSet) == 0 {
		return nil
	}
	return data
}

// sendHeartbeats reports to the brokers at every interval.
func (c *Client) sendHeartbeats(ctx context.Context) error {
	return every(ctx, c.o.HeartbeatInterval, c.heartbeatAll)
}

// atOnce bounds how many brokers are called at the same time by one round.
const atOnce = 16

// heartbeatAll reports the members of this client to all brokers of known
// routes; to slaves only when there are consumers, which may read from them. A
// client without members reports nothing.
func (c *Client) heartbeatAll(ctx context.Context) {
	c.members.reporting.Lock()
	defer c.members.reporting.Unlock()
	data := c.members.heartbeat(c.id)
	if data == nil {
		return
	}
	body, err := protocol.Marshal(data)
	if err != nil {
		c.logger.Error("cannot encode a heartbeat", "err", err)
		return
	}
	_ = inParallel(c.routes.addresses(len(data.ConsumerDataSet) > 0), func(addr string) error {
		if err := c.register(ctx, addr, body); err != nil && ctx.Err() == nil {
			c.logger.Warn("heartbeat failed", "broker", addr, "err", err)
		}
		return nil
	}) // failures were logged one by one
}

// register sends an encoded heartbeat to a broker. Groups that it omits stay registered there.
func (c *Client) register(ctx context.Context, addr string, body []byte) error {
	// Wait for the response even after ctx ends: the broker might otherwise handle this
	// heartbeat after the unregistration that follows.
	call, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.o.CallTimeout)
	defer cancel()
	// A long CallTimeout must not delay the shutdown.
	defer context.AfterFunc(ctx, func() {
		select {
		case <-call.Done():
		case <-time.After(remoting.DefaultCallTimeout):
			cancel()
		}
	})()
	_, err := c.CallOK(call, addr, protocol.NewRequest(protocol.Heartbeat, nil, body))
	return err
}

// unregister tells all brokers that a group's member leaves. It is a courtesy:
// brokers also notice the closed connection, so failures are only logged.
func (c *Client) unregister(ctx context.Context, header protocol.UnregisterClientRequest) {
	_ = inParallel(c.routes.addresses(header.ConsumerGroup != ""), func(addr string) error {
		h := header
		ctx, cancel := briefly(ctx)
		defer cancel()
		if _, err := c.CallOK(ctx, addr, protocol.NewRequest(protocol.UnregisterClient, &h, nil)); err != nil {
			c.logger.Debug("not unregistered", "broker", addr, "err", err)
		}
		return nil
	})
}

// membersChanged answers a broker's push that a consumer group has other members
// or subscriptions now: the group's consumer here rebalances at once.
func (c *Client) membersChanged(_ context.Context, _ *remoting.Conn, _ *protocol.Command, header *protocol.NotifyConsumerIDsChangedRequest) (*protocol.Command, error) {
	if m := c.members.consumer(header.ConsumerGroup); m != nil {
		m.wake.Notify()
	}
	return nil, nil
}

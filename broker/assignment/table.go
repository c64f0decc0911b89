// Package assignment tells the members of consumer groups which queues are theirs, for
// clients that do not divide them on their own, and keeps whether a group pulls or pops.
package assignment

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/client/rebalance"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool/segment"
)

// Options are what a Table works with. All must be given.
type Options struct {
	Topics *topics.Table
	Groups *groups.Table
	// Members lists the client ids of a group's consumers.
	Members func(group string) []string
	// Queues lists the queues of a topic that can be read, on all brokers.
	Queues func(ctx context.Context, topic string) ([]protocol.MessageQueue, error)
	Logger *slog.Logger
	Now    func() time.Time // wall clock
}

// A Table holds how groups read topics, and keeps it in messageRequestMode.json. All
// methods are safe for concurrent use.
type Table struct {
	o    Options
	mu   sync.Mutex // held over a save
	file *statefile.File[protocol.MessageRequestModes]

	reading sync.RWMutex
	modes   map[string]map[string]protocol.MessageRequestMode // by topic and group; inner maps never change
}

// Open loads the table at path, or begins a new one.
func Open(fsys segment.FS, path string, o Options) (*Table, error) {
	t := &Table{o: o, file: statefile.New(fsys, path, o.Logger, checkModes)}
	loaded, _, err := t.file.LoadOrSetAside(o.Now())
	if err != nil {
		return nil, fmt.Errorf("request modes: %w", err)
	}
	t.modes = modesOf(loaded)
	return t, nil
}

func checkModes(m *protocol.MessageRequestModes) error {
	if m.Modes == nil {
		return errors.New("has no messageRequestModeMap")
	}
	return nil
}

// modesOf returns the modes of a loaded file, which may be nil.
func modesOf(loaded *protocol.MessageRequestModes) map[string]map[string]protocol.MessageRequestMode {
	if loaded == nil {
		return map[string]map[string]protocol.MessageRequestMode{}
	}
	maps.DeleteFunc(loaded.Modes, func(_ string, modes map[string]protocol.MessageRequestMode) bool { return len(modes) == 0 })
	return loaded.Modes
}

// Query answers 400: which queues are the client's. Without a list in the answer it keeps
// what it has.
func (t *Table) Query(ctx context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var ask protocol.QueryAssignmentRequest
	if err := protocol.UnmarshalRequest(req.Body, &ask); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "query of an assignment: %v", err)
	}
	if err := errors.Join(message.ValidateTopic(ask.Topic), message.ValidateGroup(ask.ConsumerGroup)); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	var answer protocol.QueryAssignmentResponse
	mode := t.mode(ask.Topic, ask.ConsumerGroup)
	if queues, ok := t.allocate(ctx, &ask, mode); ok {
		list := make([]protocol.QueueAssignment, len(queues))
		for i, queue := range queues {
			list[i] = protocol.QueueAssignment{MessageQueue: queue, Mode: mode.Mode}
		}
		answer.Assignments = &list
	}
	return protocol.NewJSONResponse(nil, answer)
}

// mode is how a group reads a topic. Retry topics are always pulled.
func (t *Table) mode(topic, group string) protocol.MessageRequestMode {
	t.reading.RLock()
	defer t.reading.RUnlock()
	if mode, ok := t.modes[topic][group]; ok && !strings.HasPrefix(topic, message.RetryPrefix) {
		return mode
	}
	return protocol.MessageRequestMode{Mode: protocol.ModePull}
}

func (t *Table) allocate(ctx context.Context, ask *protocol.QueryAssignmentRequest, mode protocol.MessageRequestMode) ([]protocol.MessageQueue, bool) {
	queues, err := t.o.Queues(ctx, ask.Topic)
	if err != nil || len(queues) == 0 {
		return nil, false
	}
	if ask.MessageModel == protocol.Broadcasting {
		return rebalance.Sorted(queues), true
	}
	members := t.o.Members(ask.ConsumerGroup)
	strategy, ok := rebalance.ByName(ask.StrategyName)
	switch {
	case !ok || len(members) == 0:
		return nil, false
	case mode.Mode == protocol.ModePop:
		return rebalance.Share(strategy, ask.ClientID, members, queues, int(mode.PopShareQueueNum)), true
	}
	return strategy.Allocate(ask.ClientID, members, queues), true
}

// Set answers 401: a group is to pull a topic, or to pop it. It is saved on return.
func (t *Table) Set(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var mode protocol.MessageRequestMode
	if err := protocol.UnmarshalRequest(req.Body, &mode); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "request mode: %v", err)
	}
	if mode.Mode != protocol.ModePull && mode.Mode != protocol.ModePop {
		return nil, protocol.Errorf(protocol.InvalidParameter, "request mode is %.16q, want PULL or POP", mode.Mode)
	}
	if strings.HasPrefix(mode.Topic, message.RetryPrefix) {
		return nil, protocol.Errorf(protocol.NoPermission, "retry topic is not allowed to set mode")
	}
	if _, ok := t.o.Topics.Get(mode.Topic); !ok {
		return nil, protocol.Errorf(protocol.TopicNotExist, "topic[%s] not exist", mode.Topic)
	}
	if _, err := t.o.Groups.Ensure(mode.ConsumerGroup); err != nil {
		return nil, err
	}
	return handler.Result(t.save(mode))
}

func (t *Table) save(mode protocol.MessageRequestMode) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := maps.Clone(t.modes[mode.Topic]) // only who holds mu changes modes
	if next == nil {
		next = map[string]protocol.MessageRequestMode{}
	}
	next[mode.ConsumerGroup] = mode
	return t.replaceLocked(map[string]map[string]protocol.MessageRequestMode{mode.Topic: next})
}

// ForgetTopic ends what was set for the groups of a topic that is deleted. It is saved on return.
func (t *Table) ForgetTopic(topic string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.modes[topic]) == 0 {
		return nil
	}
	return t.replaceLocked(map[string]map[string]protocol.MessageRequestMode{topic: {}})
}

// ForgetGroup does the same for a group, in all topics.
func (t *Table) ForgetGroup(group string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	changed := map[string]map[string]protocol.MessageRequestMode{}
	for topic, modes := range t.modes {
		if _, ok := modes[group]; ok {
			changed[topic] = maps.Clone(modes)
			delete(changed[topic], group)
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return t.replaceLocked(changed)
}

// replaceLocked puts new modes into force for some topics, once they are saved.
func (t *Table) replaceLocked(changed map[string]map[string]protocol.MessageRequestMode) error {
	all := maps.Clone(t.modes)
	for topic, modes := range changed {
		if all[topic] = modes; len(modes) == 0 { // in the journal it stands empty
			delete(all, topic)
		}
	}
	change := &protocol.MessageRequestModes{Modes: changed}
	if err := t.file.Save(change, func() *protocol.MessageRequestModes { return &protocol.MessageRequestModes{Modes: all} }); err != nil {
		return fmt.Errorf("request modes: %w", err)
	}
	t.reading.Lock()
	defer t.reading.Unlock()
	t.modes = all
	return nil
}

// All answers 402: how every group reads, where that was set.
func (t *Table) All(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	t.reading.RLock()
	defer t.reading.RUnlock()
	return protocol.NewJSONResponse(nil, protocol.MessageRequestModes{Modes: t.modes})
}

// Settle leaves everything in messageRequestMode.json, where another program finds it: for
// the end of a process.
func (t *Table) Settle() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.file.Settle(func() *protocol.MessageRequestModes { return &protocol.MessageRequestModes{Modes: t.modes} })
}

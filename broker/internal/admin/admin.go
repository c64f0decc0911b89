// Package admin serves operators' requests about a broker's topics, consumer groups, lag, offsets and stored messages.
//
// The handlers keep no state and hold no lock while they call a table or the spool. Read-only operations that the
// console shares are in package query.
package admin

import (
	"context"
	"log/slog"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/assignment"
	"github.com/sluicemq/sluice/broker/internal/live"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/protocol"
)

type messageDeleter = func(ctx context.Context, topic string, remove func() error) error

// An UnreadCounter returns the values of protocol.FieldUnread.
type UnreadCounter interface {
	OfTopic(topic string) (int64, error)
	OfEdge(id string) int64
}

// Options are the parts of the broker that is administered. A standby leaves those empty that are marked "master only",
// and must not route the requests that change anything.
type Options struct {
	Broker    string // the broker's name
	Store     *query.Store
	Modes     *assignment.Table
	Access    *access.Control
	Live      *live.Settings
	Registrar *routing.Registrar
	Missed    *missed.Table // master only

	// Address returns the broker's advertised address, which is known only once it listens.
	Address func() string
	// UpdateTopics (may be nil) wraps each creation or change of topics. It calls apply, which validates and saves them.
	UpdateTopics func(configs []protocol.TopicConfig, apply func() error) error
	// DeleteMessages (master only) accounts for the stored and delayed messages of a topic, and calls remove, which
	// deletes them from the spool.
	DeleteMessages messageDeleter
	// Unread (master only) counts what a deletion would destroy.
	Unread UnreadCounter
	// GroupsSynced (may be nil) is closed after the first attempt to fetch the group settings of the other masters.
	GroupsSynced <-chan struct{}

	Logger *slog.Logger
	Now    func() time.Time // wall clock
}

// Handlers serve the requests of operators. They are safe for concurrent use.
type Handlers struct {
	Topics        *Topics
	Groups        *Groups
	Subscriptions *Subscriptions
	Lag           *Lag
	Reset         *Reset
	Lookup        *Lookup
	Relay         *Relay
	Cleanup       *Cleanup
}

// New returns the handlers.
func New(o Options) Handlers {
	s := o.Store
	deleter := &topicDeleter{
		topics: s.Topics, groups: s.Groups, offsets: s.Offsets, modes: o.Modes, stats: s.Stats, spool: s.Spool,
		missed: o.Missed, deleteMessages: o.DeleteMessages,
	}
	return Handlers{
		Topics:        &Topics{topics: s.Topics, deleter: deleter, address: o.Address, log: o.Logger, wrapUpdate: o.UpdateTopics, registrar: o.Registrar},
		Groups:        &Groups{groups: s.Groups, offsets: s.Offsets, stats: s.Stats, deleter: deleter, synced: o.GroupsSynced},
		Subscriptions: &Subscriptions{store: s, address: o.Address},
		Lag:           &Lag{broker: o.Broker, unread: o.Unread, missed: o.Missed, store: s, access: o.Access, address: o.Address, now: o.Now},
		Reset: &Reset{
			broker: o.Broker, topics: s.Topics, groups: s.Groups, clients: s.Clients, offsets: s.Offsets, spool: s.Spool,
			pops: s.Pops, live: o.Live, log: o.Logger,
		},
		Lookup:  &Lookup{store: s, access: o.Access},
		Relay:   &Relay{broker: o.Broker, clients: s.Clients, topics: s.Topics, groups: s.Groups, spool: s.Spool, access: o.Access, log: o.Logger},
		Cleanup: &Cleanup{topics: s.Topics, offsets: s.Offsets, spool: s.Spool, log: o.Logger, deleteMessages: o.DeleteMessages},
	}
}

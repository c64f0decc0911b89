// Package consume serves the consumers that pull: pulls, long polls, redirects, and the commits and queries of offsets.
// It also translates these requests for the logical queues of static topics. Package pop serves the consumers that pop.
//
// A pull runs on the goroutine that reads its connection, and its records are copied once, from spool.Read into the
// response (pull.go). A pull that finds nothing watches its queue without a goroutine (longpoll.go). A connection has
// at most one goroutine for its long polls, and only while some are ready.
//
// Lock order: a spool queue, the long polls of a connection, the RouteWatcher. A queue calls its watches under its own
// lock, so no code takes that lock while it holds one of the other two.
package consume

import (
	"log/slog"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/filter"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/internal/counters"
	"github.com/sluicemq/sluice/broker/internal/live"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/spool"
)

const maxLongPollTime = 6 * time.Hour

// Options are the parts and settings of the broker whose consumers are served.
type Options struct {
	Spool    *spool.Spool
	Topics   *topics.Table
	Groups   *groups.Table
	Offsets  *offsets.Table
	Clients  *clients.Table
	Filters  *filter.Filters
	Access   *access.Control
	Stats    *stats.Table
	Counters *counters.Set
	Live     *live.Settings
	Routes   *routing.Routes
	Missed   *missed.Table // nil in a standby
	Watcher  *RouteWatcher // nil in a standby

	// Visible extends a consumer's filter, which may be nil, to skip the records that are only for upstreams.
	// group is "" for a reader that only looks.
	Visible func(group, topic string, f spool.Filter) spool.Filter
	// RetainedFrom (may be nil) returns the offset from which q is retained for a group, and whether it is.
	RetainedFrom func(group string, q *spool.Queue) (int64, bool)
	// KeepReport (nil in a standby) gets the body of a commit in the topic of commands, and reports whether it has kept it.
	KeepReport func(group string, queue int32, body []byte) bool

	Standby      bool // the broker is read-only, and its log may be behind the master's
	SlaveReads   bool // responses may send a group to a slave
	MaxLongPolls int  // of all connections
	Logger       *slog.Logger
	Now          func() time.Time // wall clock
}

// Handlers serve the requests of consumers. They are safe for concurrent use.
type Handlers struct {
	Pulls   *Puller
	Offsets *Offsets
}

// New returns the handlers. Call it before the broker accepts messages, because it records the log's end.
func New(o Options) Handlers {
	window := NewMemoryWindow(o.Spool)
	var selector *brokerSelector
	if o.SlaveReads {
		selector = &brokerSelector{window: window, standby: o.Standby}
	}
	history := &queueHistory{spool: o.Spool, endAtStart: o.Spool.End(), standby: o.Standby, now: o.Now}
	commits := &commits{offsets: o.Offsets, clients: o.Clients, history: history, missed: o.Missed}
	return Handlers{
		Pulls: &Puller{
			access: o.Access, topics: o.Topics, groups: o.Groups, clients: o.Clients, offsets: o.Offsets, filters: o.Filters, spool: o.Spool,
			visible: o.Visible, counters: o.Counters, stats: o.Stats, selector: selector, log: o.Logger, live: o.Live,
			history: history, commits: commits, missed: o.Missed, routes: o.Routes, watcher: o.Watcher,
			maxWait: maxLongPollTime, maxLongPolls: int64(o.MaxLongPolls),
		},
		Offsets: &Offsets{
			topics: o.Topics, groups: o.Groups, offsets: o.Offsets, commits: commits, spool: o.Spool,
			routes: o.Routes, window: window, retainedFrom: o.RetainedFrom, keepReport: o.KeepReport,
		},
	}
}

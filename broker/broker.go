package broker

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/broker/filter"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/internal/admin"
	"github.com/sluicemq/sluice/broker/internal/commands"
	"github.com/sluicemq/sluice/broker/internal/consume"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/broker/locks"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/broker/transaction"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/settings"
	"github.com/sluicemq/sluice/internal/rocketmq/unread"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// Broker is the list of an engine's parts. No part knows it, and none knows
// another but through what New gives it.
type Broker struct {
	core
	filters *filter.Table
	landed  *landing.Table
	barrier *func() error // to Replication.Barrier or nil; a pointer keeps a Broker comparable
	edges   *fleet.Table
	// transactions ends and checks those that producers began.
	transactions *transaction.Coordinator

	locks           *locks.Table
	replicatedLocks *locks.Replicated // nil without replication
	slaveOffsets    string            // the path of slaveOffsetsFile

	produce   *producePath
	delays    *delay.Scheduler
	settings  *settings.Table
	groupSync *groupSync

	commandTopic *commands.TopicCreator
	joins        *commands.Joins
	commands     *commands.Service

	unread        *unread.Watch
	readElsewhere *func(topic string) bool // to Options.ReadElsewhere
}

// New opens the tables and the door of an engine on an open spool, which the
// caller runs for longer than the Broker. Nothing is served before Run.
func New(o Options, sp *spool.Spool) (*Broker, error) {
	o.setDefaults()
	if err := o.check(); err != nil {
		return nil, err
	}
	o.FS = sp.State().On(o.FS)
	b := &Broker{locks: new(locks.Table)}
	if err := b.init(&o, sp); err != nil {
		return nil, err
	}
	if err := b.resume(&o, sp); err != nil {
		return nil, err
	}
	b.registrar.SetPermission(b.live.Permission.Load())
	if err := b.openTables(&o, sp); err != nil {
		return nil, err
	}
	b.registrar.SetTopics(b.topics)
	if err := b.openDelays(&o, sp); err != nil {
		return nil, err
	}
	b.serveSettings(sp)
	if err := b.openPops(&o, sp); err != nil {
		return nil, err
	}
	b.openUnread(&o)
	parts, err := b.compose(&o, sp)
	if err != nil {
		b.Close()
		return nil, err
	}
	table := parts.table(o.Routes)
	if o.Replication != nil {
		rejectWhileSuspended(table, sp)
	}
	if err := b.open(&o, table); err != nil {
		b.Close()
		return nil, err
	}
	b.registrar.SetAddress(b.advertised())
	b.produce.storeHost = b.address
	parts.info.address = b.address
	return b, nil
}

func (b *Broker) openTables(o *Options, sp *spool.Spool) (err error) {
	path := o.tablePath
	if b.topics, err = topics.Open(o.FS, path(topicsFile), b.topicOptions(o)); err != nil {
		return err
	}
	b.groups, err = groups.Open(o.FS, path(groupsFile), groups.Options{
		AutoCreate: o.autoCreateGroups, Light: o.LightQueues, Suspended: o.suspension(sp), Logger: o.Logger, Now: o.Now,
	})
	if err != nil {
		return err
	}
	offsetsFile, otherOffsets := o.offsetsFiles()
	options := b.offsetOptions(o)
	options.Other, options.First = path(otherOffsets), b.savePopped
	if o.Replication != nil {
		options.Replicated, options.Term = true, o.Replication.StateVersion
	}
	b.slaveOffsets = path(slaveOffsetsFile)
	b.offsets, err = offsets.Open(o.FS, path(offsetsFile), options)
	if err == nil && sp.Crashed() {
		err = b.boundOffsets(o.Logger)
	}
	if err == nil {
		err = b.offsets.MergeFile(o.FS, b.slaveOffsets, b.offsetStore())
	}
	if err != nil {
		return err
	}
	if b.access = o.Access; b.access == nil {
		b.access, err = access.Open(path(""), access.Options{Cluster: o.Cluster, FS: o.FS, Logger: o.Logger, Now: o.Now})
		if err != nil {
			return err
		}
	}
	b.landed, err = landing.Open(landing.Options{
		Spool: sp, FS: o.FS, Path: path("landing.json"), Window: o.window(), Replicated: o.Replication != nil, Logger: o.Logger,
	})
	if err != nil {
		return err
	}
	if err := b.openMissed(o); err != nil {
		return err
	}
	b.edges = fleet.Open(fleet.Options{
		FS: o.FS, Path: path("edges.json"), Enrollments: b.access, Access: b.access.Fleet(), Missed: b.missed.ByGroup,
		Peers: b.routes.OtherMasters, Topics: b.routes.Topics, Record: b.access.Record, Logger: o.Logger,
	})
	b.commands = &commands.Service{
		Broker: o.Name, Spool: sp, Topics: b.topics, Missed: b.missed, Edges: b.edges, Access: b.access, Logger: o.Logger,
	}
	b.clients = b.newClients(o)
	b.filters, err = filter.OpenTable(o.FS, path("consumerFilter.json"), filter.TableOptions{
		SQL: !o.TagsOnly, Subscriptions: b.clients.Subscriptions, Logger: o.Logger, Now: o.Now,
	})
	if err != nil {
		return err
	}
	b.expressions = b.filters.Filters
	return nil
}

// partTopics are the topics of what an engine has beyond storing and serving.
func partTopics(o *Options) []protocol.TopicConfig {
	var list []protocol.TopicConfig
	if o.TraceTopic {
		list = append(list, topics.ReadWrite(message.TopicTrace, 1))
	}
	return append(list, delayTopics(o.DelayLevels)...)
}

// openDelays opens what keeps delayed messages.
func (b *Broker) openDelays(o *Options, sp *spool.Spool) (err error) {
	sidecar := o.ForwardDelayed && o.UpstreamDelays != nil
	b.delays, err = delay.Open(delay.Options{
		Spool: sp, Dir: o.Dir, Levels: o.DelayLevels, MaxDelay: o.MaxDelay, Monotonic: true, FS: o.FS, Logger: o.Logger, Now: o.Now,
		Release: func(ctx context.Context, due []message.Message) error {
			return b.produce.releaseDue(ctx, due)
		},
		Replace: func(ctx context.Context, waiting []message.Message) error {
			return b.produce.replace(ctx, waiting)
		},
		Sidecar: sidecar, Marks: delayMarks{b},
	})
	if sidecar {
		b.visible = &visibleFilter{delays: b.delays, withholds: o.Withholds, observer: o.Observer, expired: o.Expired}
	}
	return err
}

// boundOffsets sets groups back that have read what the log lost, durably: they would pass
// the messages that take its place, as would members that are still there and go on from
// what they remember.
func (b *Broker) boundOffsets(log *slog.Logger) error {
	var errs []error
	b.offsets.ForEach(func(topic, group string, queue int32, offset int64) bool {
		if end := b.queueEnd(topic, queue); offset > end {
			log.Warn("a group's offset is beyond the end of its queue; moving it back", "group", group, "topic", topic, "queue", queue, "from", offset, "to", end)
			if strings.HasPrefix(group, message.SystemGroupPrefix) { // a part of the broker, which has yet to start
				errs = append(errs, b.offsets.Commit(offsets.Committer{}, topic, group, queue, end))
			} else {
				errs = append(errs, b.offsets.Reset(topic, group, queue, end))
			}
		}
		return true
	})
	if len(errs) == 0 {
		return nil
	}
	if err := b.offsets.Save(); segment.NoSpace(err) {
		log.Error("cannot save the offsets that were moved back: disk full", "err", err)
	} else {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// compose makes the parts that answer requests.
func (b *Broker) compose(o *Options, sp *spool.Spool) (_ *parts, err error) {
	admission := admission{
		topics: b.topics, autoQueues: o.AutoQueues, requestQueue: o.requestQueue(), maxMessage: o.MaxMessageBytes,
		keys:   message.NewUniqueKeys(netip.MustParseAddr("127.0.0.1"), os.Getpid(), o.Now),
		region: defaultRegion, stamps: stamps(o.Cluster), live: &b.live, halves: transaction.Halves{},
		light: b.light, access: b.access, gate: o.Gate, creation: routing.NewCreationCheck(b.routes),
		clients: b.clients, turns: new(turns),
	}
	admission.delays = delayPolicy{scheduler: b.delays, forward: o.ForwardDelayed, upstreamDelays: o.UpstreamDelays}
	b.produce = &producePath{admission: admission, spool: sp, counters: &b.counters.set, stats: b.stats, log: o.Logger, budget: o.Budget,
		cursors: b.landed, leaders: &leaderSender{routes: b.routes}, deduplicate: o.Deduplicate, deleteTopic: o.DeleteTopic,
		admitForwarded: o.AdmitForwarded, unread: b.unread,
		replicated: o.Replication != nil, elected: o.Replication != nil && o.Replication.Elected}
	if b.transactions, err = b.openTransactions(o, sp); err != nil {
		return nil, err
	}
	lockTable, err := b.openLocks(o, sp)
	if err != nil {
		return nil, err
	}
	queueLocks := &queueLocks{locks: lockTable, groups: b.groups, topics: b.topics}
	returns := &returns{topics: b.topics, groups: b.groups, locks: b.locks, spool: sp, live: &b.live,
		access: b.access, release: b.produce.releaseForResponse, stats: b.stats, returned: b.returned, trackRetries: b.pops.TrackRetries}
	replier := &replier{admission: &b.produce.admission, reach: b.ClientConn, host: func() netip.AddrPort { return b.address }, log: o.Logger,
		relay: o.RelayReply, edges: commands.Replies{
			Access: b.access, Spool: sp, Stored: returns.stored, Topic: o.Cluster + message.ReplyTopicSuffix, WithOrigin: b.produce.admission.withOrigin,
		}}
	if o.StoreReplies {
		replier.store = b.Put
	}
	b.routeWatcher = consume.NewRouteWatcher(b.routes)
	answering := b.sharedParts(o, b.settings)
	consuming := b.consumeOptions(o)
	consuming.KeepReport = b.commands.KeepReport
	answering.consume = consume.New(consuming)
	b.groupSync = &groupSync{registrar: b.registrar, routes: b.routes, groups: b.groups, log: o.Logger, tried: make(chan struct{})}
	b.commandTopic = &commands.TopicCreator{Access: b.access, Registrar: b.registrar, Routes: b.routes, Topics: b.topics, Logger: o.Logger}
	b.joins = &commands.Joins{Access: b.access, Missed: b.missed, Topics: b.topics, Registrar: b.registrar}
	answering.joins = b.joins
	answering.members.pops = b.pops
	administration := b.adminOptions(o)
	administration.DeleteMessages = b.produce.deleteMessages
	administration.Unread = unreadCounter{b}
	if len(o.NameServers) > 0 {
		administration.GroupsSynced = b.groupSync.tried
	}
	answering.admin = admin.New(administration)
	answering.sender = &sender{producePath: b.produce, broker: o.Name, resent: returns.resent, asked: b.clients.Asked, screen: o.Screen,
		drops: newDropReporter(o, b.topics), order: commands.NewOrderCheck(b.access, o.Logger)}
	answering.returns, answering.locks, answering.replier = returns, queueLocks, replier
	answering.pops, answering.transactions, answering.commands = b.pops, b.transactions, b.commands
	answering.settings = &operatorSettings{b.settings}
	answering.info.delays, answering.info.transactions = b.delays, b.transactions.Stats
	if b.barrier = new(func() error); o.Replication != nil {
		*b.barrier = o.Replication.Barrier
	}
	if !o.ForwardDelayed {
		answering.lander = &lander{producePath: b.produce, brokerName: o.Name, edges: b.edges, commands: b.commands, barrier: *b.barrier}
		answering.callRoutes = o.CallRoutes
		answering.delays = &delays{scheduler: b.delays, topics: b.topics, broker: o.Name, live: &b.live, noRecall: o.NoRecall}
	}
	return answering, nil
}

func (b *Broker) openTransactions(o *Options, sp *spool.Spool) (*transaction.Coordinator, error) {
	return transaction.Open(transaction.Options{
		Dir: filepath.Join(o.Dir, "transaction"), Broker: o.Name, Spool: sp, Offsets: b.offsets,
		Ensure: func(topic string) error { _, err := b.topics.Ensure(topics.ReadWrite(topic, 1)); return err },
		Producer: func(group string) transaction.Producer {
			if p := b.clients.Producer(group); p != nil {
				return producer{p, b.access.MayHear}
			}
			return nil
		},
		Deleting: b.produce.deleting.RLocker(), Dropped: b.produce.dropHomeless,
		Append: b.produce.releaseNoWait, MayEnd: b.access.MaySendTo, Limits: o.Transactions, FS: o.FS, Logger: o.Logger, Now: o.Now,
	})
}

// Run serves until ctx ends. It serves first and registers then, so that no
// client is sent to a broker that is not ready; at the end it is the other way
// round, and the tables are saved when nobody can change them any more.
func (b *Broker) Run(ctx context.Context) error {
	keeping, stopKeeping := context.WithCancel(context.WithoutCancel(ctx))
	defer stopKeeping()
	serving, stopServing := context.WithCancel(keeping)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return b.runOffsets(keeping) })
	group.Go(func() error { return b.clients.Run(keeping) })
	group.Go(func() error { return b.filters.Run(keeping) })
	group.Go(func() error { return b.landed.Run(keeping) })
	group.Go(func() error { b.edges.Run(keeping); return nil })
	group.Go(func() error { b.missed.Run(keeping); return nil })
	group.Go(func() error { b.unread.Run(ctx); return nil })
	group.Go(func() error { b.routeWatcher.Run(ctx); return nil })
	registered := b.registrar.NextAttempt()
	group.Go(func() error { b.groupSync.run(ctx, registered); return nil })
	group.Go(func() error { b.commandTopic.Run(ctx); return nil })
	subscribers := &subscriberSync{core: &b.core, log: b.groupSync.log}
	group.Go(func() error { subscribers.run(ctx, b.groupSync.tried); return nil })
	group.Go(func() error { b.commands.Run(ctx, b.registrar.NextAttempt); return nil })
	group.Go(func() error { return b.pops.Run(keeping) })
	group.Go(func() error { b.joins.Run(ctx); return nil })
	group.Go(func() error { return b.rates.Run(keeping) })
	group.Go(func() error { return b.stats.Run(keeping) })
	group.Go(func() error { return b.transactions.Run(serving) })
	group.Go(func() error { return b.delays.Run(keeping) })
	if b.replicatedLocks != nil {
		group.Go(func() error { return b.replicatedLocks.Run(keeping) })
	}
	group.Go(func() error {
		defer stopKeeping()
		defer b.transactions.Settle()
		return b.serve(serving)
	})
	group.Go(func() error {
		defer stopServing()
		return b.registrar.Run(ctx)
	})
	return b.stopError(errors.Join(group.Wait(), b.topics.Settle(), b.groups.Settle(), b.modes.Settle(), b.access.Settle()))
}

// Close gives back the port and the files of a Broker that will not be run.
func (b *Broker) Close() {
	if b.delays != nil {
		_ = b.delays.Close()
	}
	b.closeServer()
}

// Addr is the address that the door listens on; invalid without one.
func (b *Broker) Addr() netip.AddrPort { return b.listenAddr() }

// Advertised is the address that clients are told.
func (b *Broker) Advertised() string { return b.advertised() }

// Topics is the table of topics, for the role that embeds the engine.
func (b *Broker) Topics() *topics.Table { return b.topics }

// Groups is the table of consumer groups.
func (b *Broker) Groups() *groups.Table { return b.groups }

// Offsets is the table of how far groups have read.
func (b *Broker) Offsets() *offsets.Table { return b.offsets }

// Delays is the scheduler of delayed messages.
func (b *Broker) Delays() *delay.Scheduler { return b.delays }

// OpenTransactions is transaction.Coordinator.Waiting.
func (b *Broker) OpenTransactions() (open, abandoned int64) { return b.transactions.Waiting() }

// Totals reads the engine's counters.
func (b *Broker) Totals() Totals { return b.counters.Totals() }

// Put stores messages of one topic atomically, for an input other than remoting. Messages with a
// negative QueueID go together to a queue that the broker selects.
//
// On success each message has the level in its result. After an error with code 13, 16, 17 or 29
// none is stored. Any other error leaves the outcome unknown; retry with the same unique keys.
func (b *Broker) Put(ctx context.Context, topic string, from netip.AddrPort, messages []message.Message) ([]PutResult, error) {
	return b.produce.put(ctx, &putRequest{topic: topic, from: from, messages: messages, kind: newMessage})
}

// PutMarked is Put for messages that have a mark each, which may be zero. Repeats get their first result.
// The error is landing.ErrConflict if a mark was used for another request.
func (b *Broker) PutMarked(ctx context.Context, topic string, from netip.AddrPort, messages []message.Message, marks []landing.Mark) ([]PutResult, error) {
	return b.produce.put(ctx, &putRequest{topic: topic, from: from, messages: messages, marks: marks, kind: newMessage})
}

// OpenCursor returns the durable position of a landing.Position cursor, and the ticket for its next marks.
// Messages with an earlier ticket are not stored any more.
func (b *Broker) OpenCursor(ctx context.Context, id landing.ID) (protocol.OpenLandingResponse, error) {
	cursor, err := b.landed.Claim(ctx, id)
	if err == nil && *b.barrier != nil { // a deposed master's cursor is out of date
		err = (*b.barrier)()
	}
	return cursor, storeError(err)
}

// PutReserved is Put for what must be stored so that a full store can be emptied.
func (b *Broker) PutReserved(ctx context.Context, topic string, from netip.AddrPort, messages []message.Message) ([]PutResult, error) {
	return b.produce.put(ctx, &putRequest{topic: topic, from: from, messages: messages, kind: reservedMessage})
}

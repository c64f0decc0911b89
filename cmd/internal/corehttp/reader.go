package corehttp

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/apps/workqueue"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/web"
)

// clockMargin is how far the clock of a broker group may be behind this host's, without a loss for a reader that starts at
// the end while the group is away.
const clockMargin = time.Minute

// A reader implements web.Reader. Each queue has a watch: a goroutine that waits for messages without fetching them, so
// that a stream holds one batch however many queues it has. The goroutine of Follow owns the position, fetches, and
// starts the next watch. A queue whose request has failed keeps its place, and gets a new watch with the next route.
type reader struct {
	source
	brokers *Brokers
	at      position
	jumps   []web.Jump // since the last TakeJumps
	sorted  []queue    // of at
	current *watch     // whose batch is being delivered

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	tasks   sync.WaitGroup
	routes  chan *lookup.Route
	ended   chan *watch
	watches map[queue]*watch
	stalled map[string]bool // the addresses at which a fetch has failed since the last route
}

// A watch is one wait for the messages of a queue. Its results may be read once it has been sent to reader.ended.
type watch struct {
	queue
	master *lookup.Broker
	cancel context.CancelFunc

	at    destination
	found backlog
	err   error
}

// Open implements web.Topics. A topic that does not exist yet is no error, and neither is a broker group that is away.
func (b *Brokers) Open(ctx context.Context, c ingest.Client, topic, group, from string) (_ web.Reader, err error) {
	at, atEnd := position{places: map[queue]place{}}, group == "" && (from == "" || from == "last")
	if !atEnd && from != "" && from != "first" {
		at, err = parsePosition(from)
	}
	if err == nil && group != "" {
		err = workqueue.CheckGroup(group)
	}
	if err != nil {
		return nil, err
	}
	route, err := b.routes.get(ctx, topic, 0)
	if err != nil {
		return nil, err
	}
	own := b.Sessions.Open(c, nil) // its long polls end with its connections
	r := &reader{
		source: source{own, topic, group}, brokers: b, at: at,
		routes: make(chan *lookup.Route, 1), ended: make(chan *watch), watches: map[queue]*watch{}, stalled: map[string]bool{},
	}
	r.ctx, r.cancel = context.WithCancel(ctx)
	if err = r.checkRoute(route); err == nil && atEnd {
		err = r.skipToEnd(route)
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	r.routes <- route
	r.tasks.Go(r.pollRoute)
	return r, nil
}

// checkRoute returns why the queues of a route cannot be read, or nil.
func (r *reader) checkRoute(route *lookup.Route) error {
	count := 0
	for _, broker := range route.Brokers {
		count += int(broker.Read)
	}
	switch {
	case count == 0 && len(route.Brokers) > 0:
		return protocol.Errorf(protocol.NoPermission, "topic %s has no readable queue", r.topic)
	case count > maxQueues:
		return protocol.Errorf(protocol.InvalidParameter, "topic %s has %d queues, and an event stream covers at most %d", r.topic, count, maxQueues)
	}
	return nil
}

// skipToEnd moves past all stored messages. If a broker group cannot tell its end, the time takes its place.
func (r *reader) skipToEnd(route *lookup.Route) error {
	since := time.Now().Add(-clockMargin).UnixMilli()
	for _, broker := range route.Brokers {
		for id := range broker.Read {
			end, err := r.end(r.ctx, broker, id)
			if session.IsDenial(err) {
				return err
			}
			if err != nil {
				r.at.since = max(since, 0)
				break
			}
			r.at.places[queue{broker.Name, id}] = end
		}
	}
	return nil
}

// pollRoute passes the topic's route to Follow again and again.
func (r *reader) pollRoute() {
	for wake.Sleep(r.ctx, session.RouteAge) {
		route, err := r.Route(r.ctx, r.topic, session.RouteAge)
		if err != nil {
			r.warn(err)
			continue
		}
		select {
		case r.routes <- route:
		case <-r.ctx.Done():
		}
	}
}

// Follow implements web.Reader.
func (r *reader) Follow(ctx context.Context, reserve func(bytes int) error, deliver func([]message.Message) error) (err error) {
	for err == nil {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case route := <-r.routes:
			err = r.cover(route)
		case w := <-r.ended:
			err = r.advance(w, reserve, deliver)
		}
	}
	return err
}

// cover gives each queue of a route a watch at its present master.
func (r *reader) cover(route *lookup.Route) error {
	if err := r.checkRoute(route); err != nil {
		return err
	}
	clear(r.stalled)
	for _, broker := range route.Brokers {
		for id := range broker.Read {
			q := queue{broker.Name, id}
			if w := r.watches[q]; broker.Address != "" && (w == nil || w.master.Address != broker.Address) {
				r.watch(q, broker)
			}
		}
	}
	return nil
}

// watch starts a watch at the place of a queue, in place of any other.
func (r *reader) watch(q queue, master *lookup.Broker) {
	if old := r.watches[q]; old != nil {
		old.cancel()
	}
	ctx, cancel := context.WithCancel(r.ctx)
	w := &watch{queue: q, master: master, cancel: cancel}
	r.watches[q] = w
	at, placed := r.at.places[q]
	since := r.at.since
	r.tasks.Go(func() {
		defer cancel()
		if placed {
			w.at, w.found, w.err = r.await(ctx, master, q.id, at, longPoll)
		} else {
			w.at.place, w.err = r.start(ctx, master, q.id, since)
		}
		select {
		case r.ended <- w:
		case <-ctx.Done():
		}
	})
}

// advance applies the results of a watch, delivers the batch that it has found, and starts the next one.
func (r *reader) advance(w *watch, reserve func(bytes int) error, deliver func([]message.Message) error) error {
	if r.watches[w.queue] != w {
		return nil
	}
	delete(r.watches, w.queue)
	if w.err != nil || r.stalled[w.master.Address] { // each further fetch would hold up the other groups for a timeout
		return r.tolerate(w.err)
	}
	r.moveTo(w.queue, w.at)
	if w.found.messages > 0 {
		if err := reserve(w.found.bytes); err != nil {
			return err
		}
		next, batch, err := r.fetch(r.ctx, w.master, w.id, w.at.place, w.found.messages)
		if err != nil {
			r.stalled[w.master.Address] = true
			return cmp.Or(reserve(0), r.tolerate(err))
		}
		r.current = w
		if err := deliver(batch); err != nil {
			return err
		}
		r.moveTo(w.queue, next)
	}
	r.watch(w.queue, w.master)
	return nil
}

// moveTo gives a queue the place that its broker has named, and notes if that is a jump.
func (r *reader) moveTo(q queue, next destination) {
	if from := r.at.places[q].offset; next.jump != "" && next.offset != from {
		r.jumps = web.AddJump(r.jumps, web.Jump{Cause: next.jump, Broker: q.broker, Queue: q.id, From: from, To: next.offset})
	}
	r.at.places[q] = next.place
}

// TakeJumps implements web.Reader.
func (r *reader) TakeJumps() (jumps []web.Jump) {
	jumps, r.jumps = r.jumps, nil
	return jumps
}

// tolerate returns the error of a broker if it ends the stream, and else logs it.
func (r *reader) tolerate(err error) error {
	if err == nil || session.IsDenial(err) {
		return err
	}
	r.warn(err)
	return nil
}

func (r *reader) warn(err error) {
	if r.ctx.Err() == nil {
		r.brokers.warnings.Do(func() {
			r.brokers.o.Logger.Warn("cannot serve all queues of an event stream; retrying", "topic", r.topic, "group", r.group, "err", err)
		})
	}
}

// Pass implements web.Reader.
func (r *reader) Pass(m *message.Message) string {
	epoch := queueepoch.After(m)
	epoch.Reset = r.current.at.epoch.Reset
	r.at.places[r.current.queue] = place{epoch.End, epoch}
	return r.current.broker
}

// Position implements web.Reader.
func (r *reader) Position() string {
	if len(r.sorted) != len(r.at.places) { // no queue ever leaves a position
		r.sorted = r.at.queues()
	}
	return string(r.at.appendTo(nil, r.sorted))
}

// Commit implements web.Reader. A commit that is lost can only repeat messages, so the stream goes on.
func (r *reader) Commit(ctx context.Context) error {
	w := r.current
	return r.tolerate(r.commit(ctx, w.master, w.id, r.at.places[w.queue]))
}

// Close implements web.Reader.
func (r *reader) Close() {
	r.cancel()
	r.tasks.Wait()
	r.Session.Close()
}

package lanes

import (
	"cmp"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
)

// Check reports whether Apply can take the settings, and changes nothing. It rejects the removal of an
// upstream with a backlog, unless another takes that over, or Drain or Discard has just dealt with it.
func (s *Set) Check(to Settings) error {
	rules, err := s.compile(to)
	if err != nil {
		return err
	}
	s.operating.Lock()
	defer s.operating.Unlock()
	waiting := map[laneKey]int64{}
	for c := range s.cursors() {
		name, topic := c.Name(), c.Queue().Topic()
		if _, stays := to.Upstreams[name]; !stays && s.plan.Load().schedulers[name] != nil && !forward.Implicit(topic) &&
			s.releaseOf(name).how == kept && s.successor(c, rules, to.Upstreams) == "" {
			waiting[laneKey{name, topic}] += before(c)
		}
	}
	for _, o := range sortedOrphans(waiting) {
		if o.Backlog > 0 {
			return fmt.Errorf("upstream %s cannot be removed: %d messages of %s wait for it; "+
				"first run 'sluice upstream drain %[1]s', or 'transfer', or 'discard'", o.Upstream, o.Backlog, o.Topic)
		}
	}
	return nil
}

// A Forecast says what settings would do to the messages in the spool.
type Forecast struct {
	// Resent counts, by upstream, the stored messages that its new lanes would begin with.
	Resent map[string]int64
	heirs  map[laneKey]string
}

// Heir returns the upstream that would take over the backlog of a topic, or "".
func (f Forecast) Heir(upstream, topic string) string { return f.heirs[laneKey{upstream, topic}] }

// Forecast changes nothing. Its result is empty for invalid settings.
func (s *Set) Forecast(to Settings) Forecast {
	f := Forecast{map[string]int64{}, map[laneKey]string{}}
	rules, err := s.compile(to)
	if err != nil {
		return f
	}
	s.operating.Lock()
	defer s.operating.Unlock()
	inherited := map[laneKey]bool{}
	for _, h := range s.planHandovers(rules, to.Upstreams) {
		for _, c := range h.cursors {
			f.heirs[laneKey{h.from, c.Queue().Topic()}], inherited[laneKey{h.to, c.Queue().Topic()}] = h.to, true
		}
	}
	for q := range s.spool.Queues() {
		for _, r := range rules.of(q.Topic()) {
			if n := q.DispatchedMax() - s.startOffset(r, q); n > 0 && cursorOf(q, r.Upstream) == nil && !inherited[laneKey{r.Upstream, q.Topic()}] {
				f.Resent[r.Upstream] += n
			}
		}
	}
	return f
}

// Apply puts settings into force that Check has accepted. It waits up to drainPeriod for the batches of a
// sender that is replaced; the new sender gets the messages that are still unacknowledged.
func (s *Set) Apply(to Settings) { s.apply(to, false) }

// RollBack is Apply for the settings that were in force before a failed reload. It also removes the
// cursors that the reload created, so that they retain no messages. A cursor stays as an orphan if no
// other lane forwards its topic.
func (s *Set) RollBack(to Settings) { s.apply(to, true) }

func (s *Set) apply(to Settings, rollBack bool) {
	s.operating.Lock()
	defer s.operating.Unlock()
	rules, err := s.compile(to)
	if err != nil {
		s.o.Logger.Error("cannot apply the settings; routes keep the current ones", "err", err)
		return
	}
	s.mu.Lock()
	s.addForwardersLocked()
	s.applying = true
	s.mu.Unlock()

	old, history := s.plan.Load(), s.history.load()
	if old.schedulers == nil {
		s.restoreUnsavedCursors(rules, to.Upstreams)
	}
	handovers := s.planHandovers(rules, to.Upstreams)
	resume, _ := s.pause(s.forwardersOf(handovers)) // a late batch finds its cursor gone, and is sent again
	defer resume()
	defer suspendReplaced(old, to.Upstreams)()
	_, logEnd, _ := s.spool.Extent()
	s.saveHistory(func(all records) {
		all.remember(to, logEnd)
		for _, h := range handovers {
			all.succeed(h.from, h.to)
		}
	})
	next := s.newPlan(old, rules, to, handovers)
	existing := map[laneKey]bool{} // now, because a producer may create cursors for the new plan
	for c := range s.cursors() {
		existing[laneKey{c.Name(), c.Queue().Topic()}] = true
	}
	s.plan.Store(next)
	// Queues made since planHandovers still got cursors under the old names. From now on none does.
	handovers = s.extendHandovers(handovers, rules, to.Upstreams)
	for _, h := range handovers {
		for _, c := range h.cursors {
			existing[laneKey{h.to, c.Queue().Topic()}] = true
		}
	}
	if err := s.handOver(handovers); err != nil {
		s.o.Logger.Error("cannot hand a backlog over; it stays under the old name", "err", err)
	}
	for name, sched := range old.schedulers {
		if next.schedulers[name] == nil {
			sched.retire()
		}
	}
	s.reroute(next, existing)
	s.dropLanes(old, history, rollBack)
	_, logEnd, _ = s.spool.Extent()
	s.saveHistory(func(all records) { all.closePeriods(logEnd) })
	// After a crash, only a route's current failover upstreams report the messages that its cursor repeats.
	if before := old.rules.failovers(); len(before) > 0 && !slices.Equal(before, rules.failovers()) {
		_ = s.spool.SaveCursors() // the spool reports a failed save and retries it
	}
	for _, sched := range next.schedulers {
		sched.sender.Load().contact.due.Notify()
	}
	s.changed.Notify()
	s.due.Notify()
}

// failovers returns the failover upstreams of all rules, in their order.
func (rs rules) failovers() (names []string) {
	for _, r := range rs {
		names = append(names, r.Failover...)
	}
	return names
}

func (s *Set) saveHistory(change func(records)) {
	if err := s.history.update(change); err != nil {
		s.o.Logger.Warn("cannot save the history of upstreams; a rename before the next save may need a transfer", "err", err)
	}
}

// newPlan creates the schedulers of new upstreams and applies the settings to all.
func (s *Set) newPlan(old *plan, rules rules, to Settings, handovers []*handover) *plan {
	next := &plan{rules, map[string]*scheduler{}}
	for name, u := range to.Upstreams {
		if next.schedulers[name] = old.schedulers[name]; old.schedulers[name] == nil {
			for _, h := range handovers {
				if _, stays := to.Upstreams[h.from]; h.to == name && !stays {
					s.inheritQuota(old.schedulers[h.from], h)
				}
			}
			next.schedulers[name] = s.newScheduler(name)
		}
		for _, p := range u.Profiles {
			if p.Linger > 0 {
				s.spool.MarkBatches(awaited)
			}
		}
		next.schedulers[name].apply(u.withDefaults())
	}
	for _, r := range rules {
		if r.Transform != nil {
			r.Transform.SetEdge(s.o.Edge.Ledger(r.Upstream).Edge())
		}
		for _, name := range s.history.load()[r.Upstream].Formerly {
			if _, configured := to.Upstreams[name]; !configured {
				r.formerNames = append(r.formerNames, name)
			}
		}
	}
	return next
}

func (s *Set) quotaFile(name string) *state.File {
	return state.NewFileWithDir(s.o.FS, filepath.Join(s.o.Dir, "link-"+url.PathEscape(name)+".json"), s.o.Logger)
}

func (s *Set) newScheduler(name string) *scheduler {
	log := s.o.Logger.With("upstream", name)
	sched := newScheduler(name, openLedger(s.quotaFile(name), s.spool.Clock(), log), s.o.Edge.Ledger(name), log)
	sched.deliveries.UseHistory(func(source forward.Source, from, to int64) (int64, bool) {
		return s.firstSettled(name, source, from, to)
	})
	sched.deliveries.UseCount(func(source forward.Source, from, to int64, counts func(*message.Message) bool) int64 {
		return s.countSettled(name, source, from, to, counts)
	})
	sched.deliveries.UseSequences(s.replays.offsetOf)
	sched.deliveries.UseLocal(localEnd{s, name})
	sched.deliveries.OnLoss(func(source forward.Source) {
		s.losses.add(loss{name, source})
		s.due.Notify()
	})
	return sched
}

// reroute gives all lanes their routes under a new plan. existing has the lanes whose cursors are older than the plan.
func (s *Set) reroute(next *plan, existing map[laneKey]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var begun []laneKey
	for key := range existing {
		if l := s.lanes[key]; l == nil || l.route.Load() == nil {
			begun = append(begun, key)
		}
	}
	for key, l := range s.lanes {
		r := next.route(key.upstream, key.topic)
		old := l.route.Swap(r)
		if r != nil {
			delete(s.retiring, key)
			l.added = l.added || old == nil
		}
		if r != nil && (old == nil || !treatsAlike(old.Rule, r.Rule)) {
			l.resetRecord()
		}
	}
	s.known, s.applying = 0, false
	s.addForwardersLocked()
	for _, l := range s.lanes {
		for _, f := range l.forwarders {
			f.interrupted.Store(true)
			f.markDue()
			f.wake()
		}
	}
	for _, key := range begun {
		if l := s.lanes[key]; l != nil {
			l.added = false
		}
	}
}

// cursorsWithoutRule returns the cursors that have had a rule in an old plan. Those of a queue that was made while the new plan
// was applied have no forwarder.
func (s *Set) cursorsWithoutRule(old *plan) map[laneKey][]*spool.Cursor {
	found := map[laneKey][]*spool.Cursor{}
	for c := range s.cursors() {
		key := laneKey{c.Name(), c.Queue().Topic()}
		if old.rules.join(key.upstream, key.topic) && !s.plan.Load().rules.join(key.upstream, key.topic) {
			found[key] = append(found[key], c)
		}
	}
	return found
}

// dropLanes decides about the cursors of lanes that have lost their rule. Such a cursor would retain all
// future messages, but it is removed only where that loses none. A drain is no proof of that, because messages may
// have come since. Every other cursor stays as an orphan, which the status reports.
func (s *Set) dropLanes(old *plan, oldHistory records, rollBack bool) {
	undone := map[string][]*spool.Cursor{}
	delayed := s.o.Host.Delayed() // before the cursors, so that a message that becomes due meanwhile is not missed
	for l, cursors := range s.cursorsWithoutRule(old) {
		s.mu.Lock()
		former := cmp.Or(s.lanes[l], &lane{added: true})
		added, forwarders := former.added, former.forwarders
		s.mu.Unlock()
		for _, f := range forwarders {
			f.lock() // a plan under the old route would create a removed cursor again
			f.unlock()
		}
		unsent := delayed[l.topic]
		for _, c := range cursors {
			unsent += before(c)
		}
		// A sidecar must forward its topics, and a broker need not.
		dispensable := len(s.Readers(l.topic)) > 0 || s.o.Broker != nil
		switch r := s.releaseOf(l.upstream); {
		case r.how == discarded:
			s.retireLater(l, r)
		case rollBack && added && (dispensable || forward.Implicit(l.topic)):
			undone[l.upstream] = append(undone[l.upstream], cursors...)
		case forward.Implicit(l.topic), unsent == 0 && dispensable:
			s.retireLater(l, release{how: drained, when: time.Now().Add(graceTime)})
		}
	}
	for name, cursors := range undone {
		s.o.Logger.Info("removing the cursors of a route that was rolled back", "upstream", name, "queues", len(cursors))
		s.keepBookmarks(name, oldHistory[name].Destination, old, cursors)
		_ = s.removeOrphans(name, cursors) // the spool reports a failed save and retries it
	}
}

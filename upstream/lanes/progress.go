package lanes

import "github.com/sluicemq/sluice/upstream/forward"

// cursorSuffices reports whether forward.Features.CursorSuffices holds for each upstream of the route.
func (r *route) cursorSuffices() bool {
	for _, sched := range r.schedulers {
		suffices := sched.sender.Load().CursorSuffices
		if suffices == nil || !suffices() {
			return false
		}
	}
	return true
}

// settlesFirst reports whether the next batch must wait until this one is settled. A batch that has its responses
// is no longer in flight, so its progress is recorded before another request leaves.
func (t *transmission) settlesFirst(pending forward.Pending) bool {
	sent, ok := pending.(*forward.Transfer)
	return ok && !sent.AwaitsResponses() && t.route.cursorSuffices()
}

// recordProgressLocked keeps a crash of the process from repeating a settled batch, where the route allows that.
func (f *forwarder) recordProgressLocked(t *transmission) {
	if len(t.fates) == 0 || !t.route.cursorSuffices() {
		return
	}
	if f.live != nil { // first, because the main cursor must not pass it
		f.lane.set.spool.RecordProgress(f.live)
	}
	if t.track == mainTrack {
		f.lane.set.spool.RecordProgress(f.cursor)
	}
}

package fleet

import (
	"net/netip"
	"sync/atomic"
	"time"
)

const (
	// An edge is quiet after missedReports of its report intervals without a request.
	missedReports = 3
	// unreportedTimeout applies to an edge that has never reported. An idle one is in contact more often.
	unreportedTimeout = 5 * time.Minute
	// rejectionShown is longer than the pause of an edge whose reports are rejected.
	rejectionShown = time.Hour
)

// An entry is one edge of a Table. Its times are durations since the table was opened, and negative before that.
type entry struct {
	contact         atomic.Int64 // time.Duration
	forgotten       atomic.Bool
	messages, bytes atomic.Int64

	// Guarded by Table.mu.
	address    netip.Addr
	figures    *Figures // replaced, never changed
	reportedAt time.Duration
	user       string // who signed that report
	// liveAtSave marks a loaded edge that was not quiet when it was saved. It could not reach a broker that was
	// down, and the file may be minutes old, so its timeout starts when the table is opened.
	liveAtSave bool
	// awaited is Edge.Awaited. Such an edge is never quiet, because it may use only other brokers.
	awaited bool
	// unreachable keeps an edge out of waves until its next report, because it has not taken an order.
	unreachable bool
	ordered     lastOrder

	closed, stopped bool          // Edge.Closed and Edge.CleanStop
	dueBack         time.Duration // when a closed edge becomes absent
	lateUntil       time.Duration // until then, a report may have been sent before the close
	unansweredAt    time.Duration // when it last left a call unanswered; 0 if never
	elsewhereUntil  time.Duration // until then, the edge counts as in contact with another master

	hasLost      bool
	lostAt       time.Duration // of the last report with a new loss
	rejectedUser string        // the last other user who reported under this id
	rejectedAt   time.Duration
	history      history
	branches     *branches // may be nil
}

// timeout returns the silence after which the edge is quiet.
func (e *entry) timeout() time.Duration {
	if e.figures == nil {
		return unreportedTimeout
	}
	return missedReports * max(e.figures.Interval, MinInterval)
}

// silence returns the time since the last request, and whether that makes the edge quiet.
func (e *entry) silence(now time.Duration) (silent time.Duration, quiet bool) {
	silent = max(now-time.Duration(e.contact.Load()), 0)
	return silent, !e.awaited && silent > e.timeout() && (!e.liveAtSave || now > e.timeout())
}

// isUnanswering reports whether the edge has left a call unanswered, and has made no request since.
func (e *entry) isUnanswering() bool {
	return e.unansweredAt > 0 && e.unansweredAt > time.Duration(e.contact.Load())
}

// isClosed reports whether the edge has no session that is believed to work.
func (e *entry) isClosed() bool { return e.closed || e.isUnanswering() }

func (e *entry) state(now time.Duration) State {
	silent, quiet := e.silence(now)
	switch {
	case (quiet || e.isClosed()) && now < e.elsewhereUntil:
		return Unreported
	case quiet:
		return Quiet
	case e.closed && now >= e.dueBack && silent >= reconnectGrace:
		return closedState(e.stopped)
	case e.isUnanswering():
		return Disconnected
	case e.contact.Load() < 0: // only the file knows it, which may lack its stop
		return Unreported
	case e.figures != nil && now-e.reportedAt <= e.timeout():
		return Online
	}
	return Unreported
}

// touch records a request.
func (e *entry) touch(now time.Duration) {
	if e.state(now).IsAbsent() {
		silent, _ := e.silence(now)
		e.history.addEvent(now, "Back after "+FormatAge(silent)+" without contact")
	}
	e.contact.Store(int64(now))
	e.awaited = false
}

// report records a report, and returns whether it shows a new loss.
func (e *entry) report(now time.Duration, figures *Figures, user string) (lost bool) {
	e.history.addChanges(now, e.figures, figures)
	e.history.addSample(now, figures)
	if lost = figures.showsNewLoss(e.figures); lost {
		e.hasLost, e.lostAt = true, now
		e.history.addEvent(now, reasonFor(codeNewLoss).Reason)
	}
	e.figures, e.reportedAt, e.user, e.unreachable = figures, now, user, false
	if now >= e.lateUntil { // an edge that returns earlier shows that with its new session
		e.closed, e.stopped, e.elsewhereUntil = false, false, 0
	}
	return lost
}

// setConfig corrects the last report with what the edge has responded since.
func (e *entry) setConfig(c Config) {
	figures := *e.figures
	figures.Config = c
	e.figures = &figures
}

func (e *entry) describe(id string, date time.Time, now time.Duration) Edge {
	silent, _ := e.silence(now)
	edge := Edge{ID: id, State: e.state(now), LastContact: date.Add(-silent).UTC(), Silent: silent, Figures: e.figures, User: e.user, Awaited: e.awaited}
	edge.Messages, edge.Bytes = e.messages.Load(), e.bytes.Load()
	edge.Closed, edge.CleanStop = e.isClosed(), e.stopped
	if e.address.IsValid() {
		edge.Address = e.address.String()
	}
	if e.figures != nil {
		edge.ReportAge = now - e.reportedAt
		edge.Restored = edge.State == Unreported && e.contact.Load() < 0 && now >= e.elsewhereUntil && edge.ReportAge <= e.timeout()
	}
	edge.branches, edge.Connected = e.branches, !e.unreachable && !e.isUnanswering() // see Table.addAccess
	if e.figures != nil && e.figures.Config.Failed == e.ordered.rollout {
		edge.configCause = e.ordered.cause
	}
	edge.RollbackAge, edge.TurnAge = e.branches.ages(date)
	if e.hasLost {
		edge.LossAge = max(now-e.lostAt, 1)
	}
	if now-e.rejectedAt < rejectionShown {
		edge.RejectedUser = e.rejectedUser
	}
	return edge
}

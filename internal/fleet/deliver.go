package fleet

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	// silenceLimit is how long a wave waits for an edge that may have its order: enough to roll back and reconnect.
	silenceLimit = MaxTrial + 2*time.Minute
	// edgeLimit is how long a wave waits for an edge that responds without coming to a result.
	edgeLimit = 10 * time.Minute
	// orderPause separates the orders to one edge.
	orderPause = 2 * time.Second
	// changePoll is how often a master looks for a change that may help a failed edge.
	changePoll = 5 * time.Second
)

// A lastOrder is the last order that a master has sent to an edge. It is not saved, so a failed edge tries once more
// after a restart or a fail-over of the core.
type lastOrder struct {
	rollout       Version
	circumstances [sha256.Size]byte
	cause         string // empty unless it has failed
}

// deliver takes one edge through a roll-out. ordered means that the edge may have its order already.
func (m *Manager) deliver(ctx context.Context, id string, v Version, ordered bool) {
	var has Config
	m.table.withReported(id, func(e *entry) { has = e.figures.Config })
	poll, known := ordered, len(m.Rollouts())
	for began, heard := time.Now(), time.Now(); ctx.Err() == nil && time.Since(heard) < silenceLimit && time.Since(began) < edgeLimit; {
		// The result of a late edge decides nothing, so no new roll-out waits for it.
		all := m.Rollouts()
		if r := all.get(v); r == nil || all.undoOf(v) != nil || r.Finished && len(all) > known {
			return
		}
		outcome, due, err := m.ask(ctx, id, v, has, poll)
		refusal, refused := errors.AsType[*control.Error](err)
		if IsOffline(err) && !ordered || refused && refusal.Status == http.StatusForbidden {
			break
		}
		ordered, poll = true, true
		if err == nil && due {
			heard, has, poll = time.Now(), outcome.Config, outcome.Trial != ""
			m.table.withReported(id, func(e *entry) { e.setConfig(has) })
		}
		switch _, by := m.Rollouts().orderFor(id, has); {
		case !due, by == nil && !poll && has.Failed != v:
			return
		case err == nil && has.Failed == v:
			m.fail(v, Stop{id, cmp.Or(clip(outcome.Cause), "no cause given")})
			return
		}
		wake.Sleep(ctx, orderPause)
	}
	m.table.withReported(id, func(e *entry) { e.unreachable = true })
}

// ask sends an edge its order if that is still due, or with poll asks what has become of it.
func (m *Manager) ask(ctx context.Context, id string, v Version, has Config, poll bool) (o Outcome, due bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*TrialPoll)
	defer cancel()
	switch order, by := m.Rollouts().orderFor(id, has); {
	case poll:
		err = Transport(m.table.Call).Do(ctx, Call{Edge: id, Method: http.MethodGet, Path: OverlayRoute}, nil, &o)
	case order.Rollout == v:
		now := lastOrder{rollout: v, circumstances: m.circumstances(id, order.Text)}
		if has.Failed == v && !by.stopsAt(id) {
			m.table.withReported(id, func(e *entry) { order.Retry = !e.ordered.equals(now) })
		}
		err = Transport(m.table.Call).Do(ctx, Call{Edge: id, Method: http.MethodPost, Path: OverlayRoute, User: by.User}, order, &o)
		if !IsOffline(err) {
			m.table.withReported(id, func(e *entry) { e.ordered = now })
		}
	default:
		return o, false, nil
	}
	if err == nil && !o.valid() {
		err = errVersion
	}
	return o, true, err
}

func (o lastOrder) equals(other lastOrder) bool {
	return o.rollout == other.rollout && o.circumstances == other.circumstances
}

// fail records that a roll-out has failed at an edge. That stops a running one. One that goes back keeps the first cause.
func (m *Manager) fail(v Version, why Stop) {
	m.table.o.Logger.Error("a roll-out has failed at an edge", "version", v, "edge", why.Edge, "cause", why.Cause)
	m.table.o.Access.ForgetDenial(why.Edge) // the edge has stopped asking, so nobody should grant it
	m.table.withReported(why.Edge, func(e *entry) {
		if e.ordered.rollout != v {
			e.ordered = lastOrder{rollout: v}
		}
		e.ordered.cause = why.Cause
	})
	m.amend(v, func(r *Rollout) {
		if r.Stop == nil && (r.stopsAt(why.Edge) || r.Undoes != "") {
			r.Stop = &why
		}
	})
}

// circumstances returns a digest of what, at the core, decides whether a file works at an edge: the edge's rights,
// and which of the file's words are topics.
func (m *Manager) circumstances(id, text string) [sha256.Size]byte {
	edge := []Edge{{ID: id}}
	m.table.o.Access.Describe(edge, nil)
	facts, topics := fmt.Append(nil, edge[0].Rights), *m.topics.Load()
	separates := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_%|", r)
	}
	for word := range strings.FieldsFuncSeq(strings.ReplaceAll(text, "{edge}", id), separates) {
		if _, isTopic := slices.BinarySearch(topics, word); isTopic {
			facts = fmt.Appendln(facts, word)
		}
	}
	return sha256.Sum256(facts)
}

// fetchTopics updates the topics that circumstances knows. After a failure, the last ones still count.
func (m *Manager) fetchTopics(ctx context.Context) {
	if m.table.o.Topics == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	topics, err := m.table.o.Topics(ctx)
	if err == nil {
		slices.Sort(topics)
		m.topics.Store(&topics)
	}
}

// failsAgain reports whether an edge has failed its order for a known cause, and nothing has changed at the core since.
// After a change at the edge, the edge stops reporting the failure.
func (m *Manager) failsAgain(e managedEdge, order Order) bool {
	return e.has.Failed == order.Rollout && e.ordered.cause != "" &&
		e.ordered.equals(lastOrder{rollout: order.Rollout, circumstances: m.circumstances(e.id, order.Text)})
}

// watchFailures wakes run when a failed edge may try again. It sleeps while no connected edge has failed.
func (m *Manager) watchFailures(ctx context.Context) {
	for m.failing.Wait(ctx) && wake.Sleep(ctx, changePoll) {
		m.fetchTopics(ctx)
		s := m.survey(m.saved.Load())
		if len(s.due) > 0 {
			m.due.Notify()
		}
		if s.failed > 0 {
			m.failing.Notify()
		}
	}
}

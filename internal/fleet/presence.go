package fleet

import (
	"context"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/cargo"
)

// A running edge keeps a session, which is a connection with keep-alives, to the broker that gets its reports. When
// its last session closes, the edge has stopped, has lost its link, or has moved to another master.

const (
	// reconnectGrace is how long an edge may be without a session before the list says so.
	reconnectGrace = 20 * time.Second
	// ReconnectAfter is when an edge replaces a session that has ended.
	ReconnectAfter = reconnectGrace / 2
	// peerInterval is the time between a master's questions about the edges that it misses. At least one falls into
	// each reconnectGrace.
	peerInterval = reconnectGrace / 2
	// peerTrust is how long another master's contact with an edge counts. It outlasts a fail-over of that master.
	peerTrust = 90 * time.Second
)

// A KeepAlive is an edge's request that keeps a session open.
type KeepAlive struct {
	Edge     string
	Stopping bool // see FieldStop
}

// KeepSession is KeepAlive for a request on the connection whose context is session. The session counts also for an
// edge that is not listed, because it begins before the first report.
func (t *Table) KeepSession(session context.Context, k KeepAlive, from Peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if session.Err() != nil && !k.Stopping { // the close has overtaken it, so it must not take back an earlier notice
		return
	}
	t.keepAliveLocked(k.Edge, from)
	if cargo.CheckEdge(k.Edge) != nil || !t.owns(from, k.Edge) {
		return
	}
	t.countSessionLocked(session, k)
	if e := t.entries[k.Edge]; e != nil && t.sessionCounts[k.Edge] > 0 {
		if e.stopped || e.closed && time.Since(t.opened) >= e.dueBack { // the file may list it as absent
			t.saver.Changed()
		}
		e.closed, e.stopped, e.lateUntil = false, false, 0
	}
}

// countSessionLocked counts a session until it ends, for the first edge that it names. A notice stays with its session,
// because other requests of the stopping edge may follow it.
func (t *Table) countSessionLocked(session context.Context, k KeepAlive) {
	stopping, known := t.sessions[session.Done()]
	t.sessions[session.Done()] = stopping || k.Stopping
	if !known {
		t.sessionCounts[k.Edge]++
		context.AfterFunc(session, func() { t.endSession(session, k.Edge) })
	}
}

func (t *Table) endSession(session context.Context, id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	stopping := t.sessions[session.Done()]
	delete(t.sessions, session.Done())
	t.sessionCounts[id]--
	if t.sessionCounts[id] > 0 {
		return
	}
	delete(t.sessionCounts, id)
	if e := t.entries[id]; e != nil {
		e.closed, e.stopped, e.dueBack = true, stopping, time.Since(t.opened)+reconnectGrace
		e.lateUntil = e.dueBack
		if stopping { // after a crash, the edge would otherwise raise an alarm
			t.saver.Changed()
		}
	}
}

// noteUnanswered records that an edge has not responded to a call from a time, unless that is before its last request.
func (t *Table) noteUnanswered(id string, asked time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[id]; e != nil {
		e.unansweredAt = asked + 1
	}
}

// probeUnanswering calls the edges again that have left a call unanswered, for as long as they have connections. An
// idle edge whose link was only interrupted would otherwise be listed as disconnected until its next report.
func (t *Table) probeUnanswering(ctx context.Context) {
	var ids []string
	t.mu.Lock()
	for id, e := range t.entries {
		if e.isUnanswering() && !e.closed {
			ids = append(ids, id)
		}
	}
	t.mu.Unlock()
	var probes sync.WaitGroup
	for _, id := range ids {
		probes.Go(func() { t.probe(ctx, id) })
	}
	probes.Wait()
}

// followPeers asks the other masters about the edges that this one misses, until ctx ends.
func (t *Table) followPeers(ctx context.Context) {
	for wake.Sleep(ctx, wake.Until(peerInterval)) {
		if missing := t.missingEdges(); len(missing) > 0 {
			t.askPeers(ctx, missing)
			t.probeUnanswering(ctx)
		}
	}
}

// missingEdges returns the edges that are not in contact here, unless another master has had them lately.
func (t *Table) missingEdges() (ids []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Since(t.opened)
	for id, e := range t.entries {
		_, quiet := e.silence(now)
		if (e.isClosed() || quiet) && e.elsewhereUntil-now < peerTrust/2 {
			ids = append(ids, id)
		}
	}
	return ids
}

// askPeers records which of some edges are in contact with another master. A master that fails has none of them.
func (t *Table) askPeers(ctx context.Context, ids []string) {
	ctx, cancel := context.WithTimeout(ctx, peerInterval)
	defer cancel()
	peers, _ := t.peers(ctx)
	lists := make(chan []Edge, len(peers))
	for _, peer := range peers {
		go func() {
			edges, _ := peer.ListSome(ctx, ids)
			lists <- edges
		}()
	}
	for range peers {
		t.noteElsewhere(<-lists)
	}
}

func (t *Table) noteElsewhere(edges []Edge) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, listed := range edges {
		if e := t.entries[listed.ID]; e != nil && listed.inContact() {
			e.elsewhereUntil = time.Since(t.opened) + peerTrust
		}
	}
}

// inContact reports whether the broker that has listed the edge knows at first hand that it is there.
func (e *Edge) inContact() bool { return !e.Closed && (e.State == Online || e.Connected) }

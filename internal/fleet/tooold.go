package fleet

import (
	"context"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/internal/observe/version"
	"github.com/sluicemq/sluice/protocol"
)

// An edge is too old if its report ends before the field commands, or names a release before version.OldestPeer.
// Its batches look like any other edge's, so only the master that gets the report can reject them. A batch that
// passes, before the report or at another master, is stored once as usual.

// ErrTooOld is what an edge that is too old is told.
var ErrTooOld = fmt.Errorf("this edge runs a release before %s, which the core does not serve; upgrade Sluice on the edge, whose messages wait in its spool", version.OldestPeer)

// oldReleases are the versions before version.OldestPeer that send reports. Versions are not compared by their numbers,
// because a build from a shallow clone has a low one.
var oldReleases = []string{"0.0.1086", "0.0.1444", "0.0.1709", "0.0.2056"}

func isOldRelease(name string) bool { return slices.Contains(oldReleases, name) }

// tooOldFigures returns the figures that all releases report alike, and marks them as TooOld.
func (f *Figures) tooOldFigures() Figures {
	common := Figures{
		TooOld: true, Version: f.Version, Forwarding: f.Forwarding,
		Backlog: f.Backlog, OldestAge: f.OldestAge, Gaps: f.Gaps, DeadLetters: f.DeadLetters,
		Interval: max(f.Interval, rejectionShown), // the edge pauses after a rejected report
	}
	common.estimateUndelivered()
	return common
}

// An oldSession is the connection on which an edge that is too old has reported.
type oldSession struct {
	done <-chan struct{}
	from Peer
}

// RefuseBatches makes CheckRelease fail for an edge until a session ends, or the edge sends a report that is not TooOld.
// An upgrade ends the session, so the refusal also ends if the upgraded edge reports to another master.
func (t *Table) RefuseBatches(session context.Context, id string, from Peer) {
	next := oldSession{session.Done(), from}
	previous, _ := t.oldSessions.Swap(id, next)
	if previous != next {
		context.AfterFunc(session, func() { t.oldSessions.CompareAndDelete(id, next) })
	}
}

// CheckRelease returns the response to a request to forward if its sender is too old, and otherwise nil. Each release
// retries after that response. It takes no lock, and calls from only for the id of such an edge.
func (t *Table) CheckRelease(id string, from func() Peer) error {
	session, found := t.oldSessions.Load(id)
	if !found || session.(oldSession).from != from() {
		return nil
	}
	return protocol.Errorf(protocol.VersionNotSupported, "%v", ErrTooOld)
}

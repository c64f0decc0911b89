package enroll

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// ErrNewIdentity means that the sidecar must start again, because it was admitted under another id, or
// because 'sluice join' has replaced its identity.
var ErrNewIdentity = errors.New("the edge has a new identity, which needs a new start")

// joinSaveTime is how long 'sluice join' may take to save the enrollment that has evicted the sidecar on its own host.
const joinSaveTime = 500 * time.Millisecond

// appealState is what a run knows about its appeals. The holder of Member.turn uses it.
//
// In an appeal, an edge whose certificate is refused applies with record.JoinKey. That key is made after the refusal
// and dropped when the edge gets in, so copies of a working edge do not share it.
type appealState struct {
	listed *Refusal           // as last reported to the core
	asked  bool               // Appeal has asked since the last refusal
	spare  ed25519.PrivateKey // the dropped key, so that a run keeps its fingerprint
}

// joinKey returns the key for a record that has no JoinKey.
func (s *appealState) joinKey() ed25519.PrivateKey {
	if s.spare == nil {
		return newKey()
	}
	return s.spare
}

// Appeal asks whether a refused edge has been admitted. It precedes a connection, because an admitted clone must not
// take the place of an original that is offline. It asks once for each refusal, so that a slow link makes progress.
func (m *Member) Appeal(ctx context.Context, core Core) {
	if m.saved().JoinKey == nil || !m.awaitTurn(ctx) {
		return
	}
	defer m.endTurn()
	if refusal := cmp.Or(m.appeals.listed, m.saved().Refusal); refusal != nil && !m.appeals.asked {
		m.appeals.asked = true
		m.appeal(ctx, core, refusal)
	}
}

// Report tells the core of a new refusal, or with a nil outcome that a broker has accepted the edge after one.
func (m *Member) Report(ctx context.Context, core Core, outcome error) {
	refusal, refused := errors.AsType[*Refusal](outcome)
	due := refused && refusal.Reason != RenewalDue || outcome == nil && m.saved().JoinKey != nil
	if !due || !m.awaitTurn(ctx) {
		return
	}
	defer m.endTurn()
	m.appeals.asked = false
	switch listed := m.appeals.listed; {
	case !refused && m.saved().JoinKey != nil:
		m.appeal(ctx, core, nil)
	case refused && m.Refusal() != nil && (listed == nil || listed.Reason != refusal.Reason):
		m.appeal(ctx, core, refusal)
	}
}

// appeal has the core list the edge with a refusal, or end its entry if that is nil. The caller holds turn.
func (m *Member) appeal(ctx context.Context, core Core, refusal *Refusal) {
	r := m.saved()
	if !r.joined() { // a refused join is listed anyway
		return
	}
	if r.JoinKey == nil && refusal != nil && refusal.Reason == EdgeRevoked {
		wake.Sleep(ctx, joinSaveTime)
	}
	if m.replaced() {
		refusal = nil
		defer m.requestRestart()
	}
	if r.JoinKey == nil {
		r.JoinKey = m.appeals.joinKey()
		m.keep(r)
	}
	grant, err := core(ctx, clientConfig(r.Chain, r.Key, r.trusted()), Application{Appeal: publicOf(r.JoinKey), Refusal: refusal, CheckIn: m.newCheckIn()})
	switch {
	case isTransient(err):
		m.o.Logger.Debug("cannot appeal to the core", "err", err)
	case err == nil && grant.Admitted:
		r.Key, r.JoinKey, r.NextKey = r.JoinKey, nil, nil
		if err := m.acceptEnrollment(r, grant); err != nil {
			m.o.Logger.Warn("cannot use the admission; retrying", "err", err)
		}
	case refusal == nil:
		m.appeals, r.JoinKey = appealState{spare: r.JoinKey}, nil
		m.keep(r)
	default:
		m.appeals.listed = refusal
	}
}

// acceptEnrollment is accept for the first certificate of an enrollment, which may have another id. That id must be
// durable, or the next start would have the former one again.
// A host with a frozen root loses the enrollment at its next boot, unless the root is frozen again after this save.
func (m *Member) acceptEnrollment(r record, grant *Grant) error {
	id, err := identityIn(grant.Chain)
	if err != nil || id.Key != fingerprintOf(publicOf(r.Key)) {
		return errOtherKey
	}
	r.Chain, r.Refusal, r.FormerEdges = grant.Chain, nil, m.saved().FormerEdges
	if id.Origin() == r.Edge {
		m.keep(r)
	} else {
		r.Edge, r.FormerEdges = id.Origin(), slices.Concat(r.FormerEdges, []string{r.Edge})
		if err := m.save(r); err != nil {
			return err
		}
		m.requestRestart()
	}
	m.keep(r) // the file's backup must have the certificate too, because the token may be gone when it is needed
	m.o.Logger.Info("joined", "edge", id.Edge)
	m.appeals, m.checkedIn = appealState{}, false
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current, m.refusal = nil, nil
	return nil
}

// refusalProblem names the command that admits the edge, unless the core has refused its token as a stranger's.
func (r *record) refusalProblem(refusal *Refusal) health.Problem {
	p := JoinNeeded.Problemf(r.Edge, "the core refuses this host: %s", refusal.Detail)
	if r.JoinKey != nil && (r.joined() || IsListed(refusal)) {
		p.Fix = "Run '" + fingerprintOf(publicOf(r.JoinKey)).AdmitCommand() + "' at the core. The edge keeps trying, and its messages wait in the spool."
	}
	if refusal.Reason == Cloned {
		p.Fix += " The backlog that it has inherited then arrives twice. If this copy runs by mistake, stop it instead."
	}
	return p
}

// hasHad reports whether an edge id is the current one, or one that an admission has replaced.
func (r *record) hasHad(edge string) bool {
	return edge == r.Edge || slices.Contains(r.FormerEdges, edge)
}

func identityIn(raw [][]byte) (*Identity, error) {
	chain, err := parseChain(raw)
	if err != nil {
		return nil, err
	}
	return identityOf(chain)
}

func (m *Member) requestRestart() {
	m.obsolete = true
	m.o.Restart.Notify()
}

package enroll

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// DirName is the name of a member's directory, in the data directory.
const DirName = "identity"

// The kinds of a member's problems.
var (
	// JoinNeeded is reported when the core refuses the edge's token or certificate.
	JoinNeeded = health.Kind{Code: "join-needed", Severity: health.Degraded,
		Fix: "Get a token at the core: 'sluice edge token --id ID', or without --id for a clone. Join again with 'sluice join TOKEN' or the upstream's token key, and restart. Messages wait in the spool."}
	// joinPending is reported when an edge with a token has not reached its core yet.
	joinPending = health.Kind{Code: "join-pending", Severity: health.Degraded, Fix: "Let this host reach the core's gateway before the token expires."}
	// tokenUnused is reported when the edge cannot use its new token, and continues with its certificate.
	tokenUnused = health.Kind{Code: "token-unused", Severity: health.Notice, Fix: "Remove the token from the configuration, or put a new one there and restart."}
)

var errNotJoined = &Refusal{Reason: JoinDenied, Detail: "this edge has no certificate, and its upstream has no token"}

// MemberOptions configure a Member.
type MemberOptions struct {
	Dir   string
	Token *Token // may be nil
	Edge  string // the id that the operator has chosen; may be empty
	// Store is the directory of the sidecar's store, if it is known. Master says that FS replicates that store.
	Store  string
	Master bool
	// Addresses are the configured gateways, which an identity without any saves.
	Addresses []string
	// Empty means that the sidecar has no store yet.
	Empty bool
	// Mark is the HostMark of a member that checks in. Report then adds lasting problems, and says if they are durable.
	Mark   string
	Report func([]health.Problem) bool
	// DefaultEdge returns the id for a join without a chosen one. It must not be former, if that is not empty.
	DefaultEdge func(former string) string
	FS          segment.FS   // nil: the operating system's
	Logger      *slog.Logger // nil: discard
	// Restart is notified when ErrNewIdentity applies. It may be nil.
	Restart wake.Signal
}

// A Member is the edge's side: its key and certificate. It is safe for concurrent use, and is a health.Part.
type Member struct {
	run  Run
	o    MemberOptions
	file *state.File

	// turn is held while the record changes, which can take a request to the core. It is taken before mu.
	turn      chan struct{}
	checkedIn bool // guarded by turn
	appeals   appealState
	obsolete  bool // see ErrNewIdentity
	// stored is the Token of the record in the file, as far as this process knows.
	stored   string
	revision int64 // the last record.Revision
	borrowed bool  // the record was loaded from the other file

	mu      sync.Mutex
	record  record      // changed only by the holder of turn
	current *Credential // nil until the first connection, and after a refusal
	refusal error       // the core's last word, if that was a refusal
	unused  error       // why a join has failed that would have replaced a valid certificate
}

// OpenMember loads the edge's identity, without using the network. It begins a new one if there is none, or if the
// core has refused it and there is a token for another id.
func OpenMember(o MemberOptions) (*Member, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.FS == nil {
		o.FS = segment.OS()
	}
	m := &Member{run: Run(rand.Text()[:12]), o: o, turn: make(chan struct{}, 1)}
	if err := m.load(); err != nil {
		return nil, fmt.Errorf("cannot load the edge's identity: %w", err)
	}
	r := &m.record
	if r.Refusal != nil {
		m.refusal = r.Refusal
	}
	switch {
	case !r.joined() || m.refusal != nil && o.Token != nil && o.Token.ID() != r.Token && !r.hasHad(o.Token.Edge):
		return m, m.begin()
	case o.Edge != "" && !r.hasHad(o.Edge):
		return nil, fmt.Errorf("the edge id is %s, but this host has joined as %s; to join under another id, remove %s", o.Edge, r.Edge, m.Files())
	case len(r.Addresses) == 0 && len(o.Addresses) > 0 && o.Addresses[0] != UnknownAddress:
		r.Addresses = o.Addresses
		m.keep(*r)
	}
	return m, nil
}

// begin chooses the id for a join. The sidecar needs it before the core responds, and keeps it across restarts.
func (m *Member) begin() error {
	old, id := m.record, m.o.Edge
	if t := m.o.Token; t != nil && t.Edge != "" {
		if id != "" && id != t.Edge {
			return fmt.Errorf("the edge id is %s, but the token is for edge %s", id, t.Edge)
		}
		id = t.Edge
	}
	switch {
	case id != "":
	case old.joined():
		id = m.o.DefaultEdge(old.Edge)
	default:
		id = cmp.Or(old.Edge, m.o.DefaultEdge(""))
	}
	m.record, m.refusal = record{Edge: id, Addresses: old.Addresses, Empty: old.Empty || m.o.Empty}, nil
	if id == old.Edge {
		m.record.JoinKey = old.JoinKey
	} else if old.joined() { // the join ends the entry of its appeals
		m.appeals.spare = old.JoinKey
	}
	if m.o.Token == nil {
		m.refusal = errNotJoined
	}
	return nil
}

// Edge returns the edge's id.
func (m *Member) Edge() string { return m.saved().Edge }

// Needs reports whether Join would use a token.
func (m *Member) Needs(t *Token) bool {
	r := m.saved()
	return r.needs(t)
}

// JoinedWith reports whether the edge has got its certificate with a token.
func (m *Member) JoinedWith(t *Token) bool { return m.saved().Token == t.ID() }

// Refusal returns why the core does not accept the edge, as far as is known.
func (m *Member) Refusal() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.refusal
}

// Problems reports why the edge has no valid certificate, or not the one of its token.
func (m *Member) Problems() []health.Problem {
	m.mu.Lock()
	defer m.mu.Unlock()
	edge := m.record.Edge
	switch refusal, refused := errors.AsType[*Refusal](m.refusal); {
	case refused:
		return health.List{m.record.refusalProblem(refusal)}
	case !m.record.joined():
		return health.List{joinPending.Problemf(edge, "edge %s has not joined its core yet", edge)}
	case m.unused != nil:
		return health.List{tokenUnused.Problemf(edge, "edge %s keeps its certificate, because it cannot join with the configured token: %v", edge, m.unused)}
	}
	return nil
}

func (m *Member) saved() record {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.record
}

// save changes the record only if that is durable. The caller holds turn.
func (m *Member) save(r record) error {
	if m.replaced() {
		return errors.New("the edge has joined again since this process started; restart it")
	}
	if m.o.Master || m.revision > 0 {
		m.revision++
	}
	r.Revision = m.revision
	dir := filepath.Dir(m.file.Path())
	err := m.o.FS.MkdirAll(dir)
	if err == nil {
		err = m.o.FS.SyncDir(filepath.Dir(dir))
	}
	if err == nil {
		err = m.file.Save(state.JSON(r))
	}
	if err != nil {
		return fmt.Errorf("cannot save the edge's identity: %w", err)
	}
	m.adopt(r)
	m.stored = r.Token
	return nil
}

// replaced reports whether 'sluice join' has put another identity into the file.
func (m *Member) replaced() bool {
	var r record
	found, _ := state.NewFile(m.o.FS, m.file.Path(), nil).Read(func(data []byte) error { return json.Unmarshal(data, &r) })
	return found && r.Token != "" && r.Token != m.stored && r.Token != m.saved().Token
}

func (m *Member) adopt(r record) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.record = r
}

// keep changes the record even if it cannot be saved. A start then finds one from which it gets to the same state.
func (m *Member) keep(r record) {
	if err := m.save(r); err != nil {
		m.o.Logger.Warn("the edge's identity is kept in memory", "err", err)
		m.adopt(r)
	}
}

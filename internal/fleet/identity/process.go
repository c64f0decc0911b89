package identity

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// edgeCloned is reported when another running sidecar has this edge's id. It ends 15 minutes after that was last heard.
var edgeCloned = health.Kind{Code: "edge-cloned", Severity: health.Degraded,
	Fix: "Give each host its own sidecar.edge_id and restart it. Keep its data directory: the backlog is still forwarded, and what both have inherited arrives twice. " +
		"If both relay the same topics, stop one."}

const (
	// cloneTimeout is how long a clone is reported after its last announcement. It covers two of a Watch's rounds.
	cloneTimeout = 15 * time.Minute
	// ownTokens is the number of its own announcements that a process recognizes.
	ownTokens = 256
)

// A Process is one run of a sidecar. It knows whether another live process uses its edge id, and is the
// health.Part that says so. It is safe for concurrent use.
type Process struct {
	edge string

	mu       sync.Mutex
	own      []Token // oldest first
	lineage  Lineage
	heardAt  time.Time
	upstream string // at which another process was last heard; empty if none was
}

// NewProcess returns the process of an edge that has just started.
func NewProcess(edge string) *Process { return &Process{edge: edge} }

// A Token identifies one announcement. It consists of capital letters and digits. Each is new, so that even
// the clones of a running virtual machine differ. While a process knows of no clone, its tokens also name its start.
type Token string

const (
	// TokenBytes is the length of a Token.
	TokenBytes = 12

	greeting = "G" // asks for an answer
	answer   = "A"
)

func (p *Process) newToken(kind string) Token {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.clonedLocked() {
		kind += startTag(p.lineage.IDs[0])
	}
	t := Token(kind + rand.Text())[:TokenBytes]
	p.own = append(p.own[max(len(p.own)+1-ownTokens, 0):], t)
	return t
}

func startTag(id uint32) string { return fmt.Sprintf("%04X", id>>16) }

// origin reports whether an announcement is another process's, and whether that is an earlier start of this store.
func (p *Process) origin(t Token) (foreign, earlier bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	named := func(id uint32) bool { return id != 0 && strings.HasPrefix(string(t[1:]), startTag(id)) }
	foreign = len(t) == TokenBytes && !slices.Contains(p.own, t)
	return foreign, foreign && slices.ContainsFunc(p.lineage.IDs[1:], named)
}

// hear records a clone, and reports whether one was known before.
func (p *Process) hear(upstream string) (known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	known = p.clonedLocked()
	p.heardAt, p.upstream = time.Now(), upstream
	return known
}

func (p *Process) cloned() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.clonedLocked()
}

func (p *Process) clonedLocked() bool {
	return p.upstream != "" && time.Since(p.heardAt) < cloneTimeout
}

// Problems reports a clone that was heard recently.
func (p *Process) Problems() []health.Problem {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.clonedLocked() {
		return nil
	}
	return health.List{edgeCloned.Problemf(p.edge,
		"another sidecar uses the edge id %s at upstream %s, as a clone of this data directory would; the two show as one edge, and each misses the commands that the other's downlinks fetch",
		p.edge, p.upstream)}
}

// DismissProblems forgets a clone until it is heard again.
func (p *Process) DismissProblems(subject string) (dismissed int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.clonedLocked() || subject != "" && subject != p.edge {
		return 0, nil
	}
	p.upstream = ""
	return 1, nil
}

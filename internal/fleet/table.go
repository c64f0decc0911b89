package fleet

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// MaxEdges bounds a Table. Further edges forward as usual, but are not listed.
const MaxEdges = 20_000

// The reasons why a Table rejects a report.
var (
	ErrFull      = errors.New("the list of edges is full")
	ErrOtherUser = errors.New("another user reports under this edge id; give this edge its own edge_id, or free the id with 'sluice edge forget'")
)

// A Peer is the sender of a request.
type Peer struct {
	Addr netip.Addr
	User string // who signed the request; empty if nobody did
}

// Enrollments is what a Table needs of access.Control, where the methods are described.
type Enrollments interface {
	Revoked(edge string) bool
}

// Options configure a Table. FS, Path and Logger are required.
type Options struct {
	FS          segment.FS
	Path        string // of the state file
	MaxEdges    int    // default MaxEdges
	Enrollments Enrollments
	Access      Access
	Missed      func() map[string]int64 // the messages that were deleted unread, by consumer group
	Record      func(AuditEntry)        // adds to the audit log
	// Topics returns the topics of all brokers.
	Topics func(ctx context.Context) ([]string, error)
	// Peers returns the other masters of the cluster, by name.
	Peers  func(ctx context.Context) (map[string]Caller, error)
	Logger *slog.Logger
}

// A Table holds the edges of one broker. It is safe for concurrent use. Lock order: the saver, mu.
type Table struct {
	o        Options
	manager  *Manager
	opened   time.Time    // all times in the table are durations since this one
	unlisted atomic.Int64 // requests of edges that the full table could not add
	losses   atomic.Int64 // reports that showed a new loss
	held     atomic.Int32 // see Limiter
	signed   []Edge       // the loaded edges that have a user, until Run has passed them on

	oldSessions sync.Map // the oldSession of each refused edge, by its id

	saver     *state.Saver // its lock guards the fields below
	file      *state.File
	savedAt   time.Duration // when the last saved list was taken
	savedLive bool          // that list has an edge that is not quiet

	mu         sync.Mutex
	entries    map[string]*entry
	limiters   map[string]*Limiter
	applicants map[string]*applicant // by short fingerprint; replaced, never changed

	sessions      map[<-chan struct{}]bool // whether each open one has announced a shutdown, by the Done channel of its context
	sessionCounts map[string]int           // by edge id, also of edges that are not listed
}

// Open loads the saved edges. It logs a file that cannot be read and starts empty: edges report again.
func Open(o Options) *Table {
	o.MaxEdges = cmp.Or(o.MaxEdges, MaxEdges)
	t := &Table{o: o, opened: time.Now(), file: state.NewFile(o.FS, o.Path, o.Logger), entries: map[string]*entry{}}
	t.applicants = map[string]*applicant{}
	t.limiters = map[string]*Limiter{}
	t.sessions, t.sessionCounts = map[<-chan struct{}]bool{}, map[string]int{}
	t.saver = state.NewSaver(state.SaverOptions{
		Save: t.write, Delay: saveDelay, Interval: saveInterval, Unaligned: true, Due: t.changed,
		Logger: o.Logger, Subject: "the list of edges", Effect: "a restart would list an older one",
	})
	if _, err := t.file.Load(t.load); err != nil {
		o.Logger.Error("cannot read the list of edges; each edge is listed again at its next request", "err", err)
	}
	t.manager = openManager(t)
	return t
}

// Manager returns the part that runs the roll-outs.
func (t *Table) Manager() *Manager { return t.manager }

// Touch records a request from an edge whose id is valid.
func (t *Table) Touch(id string, from Peer) { t.touch(id, from) }

// touch returns the edge's entry, or nil if the table is full or the id is another user's.
func (t *Table) touch(id string, from Peer) *entry {
	t.mu.Lock()
	e, err := t.admitLocked(id, from)
	t.mu.Unlock()
	if err != nil {
		t.countUnlisted(id, err)
		return nil
	}
	return e
}

// KeepAlive records a request from an edge if it is listed. Such a request needs no right, so it adds none.
func (t *Table) KeepAlive(id string, from Peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.keepAliveLocked(id, from)
}

func (t *Table) keepAliveLocked(id string, from Peer) {
	if e := t.entries[id]; e != nil && t.owns(from, id) {
		e.touch(time.Since(t.opened))
		e.address = cmp.Or(e.address, from.Addr.Unmap())
	}
}

// Report records a report, or returns ErrFull or ErrOtherUser.
func (t *Table) Report(r Report, from Peer) error {
	err := t.report(&r, from)
	t.countUnlisted(r.Edge, err)
	if err == nil && !r.TooOld {
		t.oldSessions.Delete(r.Edge)
	}
	t.manager.reported(&r)
	return err
}

func (t *Table) report(r *Report, from Peer) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, err := t.admitLocked(r.Edge, from)
	now := time.Since(t.opened)
	if errors.Is(err, ErrOtherUser) {
		e.rejectedUser, e.rejectedAt = from.User, now
	}
	if err != nil {
		return err
	}
	if e.user != from.User {
		t.saver.Changed()
	}
	// If a crash comes before the save, the edge's next report shows the loss again.
	lostRecently := e.hasLost && now-e.lostAt < saveInterval
	if e.report(now, &r.Figures, from.User) {
		if t.losses.Add(1); !lostRecently {
			t.saver.Changed()
		}
	}
	return nil
}

// admitLocked records a request and returns the edge's entry, which it also does with ErrOtherUser.
func (t *Table) admitLocked(id string, from Peer) (*entry, error) {
	e, now := t.entries[id], time.Since(t.opened)
	switch {
	case e == nil && len(t.entries) >= t.o.MaxEdges:
		return nil, ErrFull
	case e == nil:
		e = new(entry)
		e.contact.Store(int64(now))
		t.entries[strings.Clone(id)] = e
		t.saver.Changed()
	}
	if !t.owns(from, id) {
		return e, ErrOtherUser
	}
	e.touch(now)
	e.address = from.Addr.Unmap()
	return e, nil
}

// countUnlisted counts a request if it has failed with ErrFull.
func (t *Table) countUnlisted(id string, err error) {
	if errors.Is(err, ErrFull) && t.unlisted.Add(1) == 1 {
		t.o.Logger.Warn("cannot list more edges; they still forward. Remove old ones with 'sluice edge forget'", "limit", t.o.MaxEdges, "edge", id)
	}
}

// A Tracker records the requests of one connection. Only the first request of an edge takes the table's lock.
// It is not safe for concurrent use.
type Tracker struct {
	table *Table
	id    string
	entry *entry // nil if the table did not accept the edge
}

// Tracker returns the tracker for a connection.
func (t *Table) Tracker() Tracker { return Tracker{table: t} }

// Touch records a request that arrived at now from an edge whose id is valid. It calls from only if it takes the lock.
func (k *Tracker) Touch(id string, now time.Time, from func() Peer) {
	switch {
	case id != k.id || k.entry != nil && k.entry.forgotten.Load():
		k.id, k.entry = strings.Clone(id), k.table.touch(id, from())
	case k.entry != nil:
		k.entry.contact.Store(int64(now.Sub(k.table.opened)))
	}
}

// Count adds a batch to the volume of the edge of the last Touch.
func (k *Tracker) Count(messages, bytes int) {
	if k.entry != nil {
		k.entry.messages.Add(int64(messages))
		k.entry.bytes.Add(int64(bytes))
	}
}

// List returns all edges, sorted by id. It never waits for the disk.
func (t *Table) List() []Edge {
	t.mu.Lock()
	now, edges := time.Now(), make([]Edge, 0, len(t.entries))
	for id, e := range t.entries {
		edges = append(edges, e.describe(id, now, now.Sub(t.opened)))
	}
	t.mu.Unlock()
	edges = Merge(edges, t.refusedEdges())
	for i := range edges {
		t.addEnrollment(&edges[i])
	}
	var missed map[string]int64
	if t.o.Missed != nil {
		missed = t.o.Missed()
	}
	t.addAccess(edges, missed)
	return edges
}

// addEnrollment sets Revoked, and the state that follows from it. The caller does not hold mu.
func (t *Table) addEnrollment(e *Edge) {
	if t.o.Enrollments == nil {
		return
	}
	e.Revoked = t.o.Enrollments.Revoked(e.ID)
	if e.Revoked && e.Closed && (e.State == Online || e.State == Unreported) { // it cannot reconnect, so it gets no time for that
		e.State = Disconnected
	}
}

// Unlisted returns the number of requests from edges that the full table could not add.
func (t *Table) Unlisted() int64 { return t.unlisted.Load() }

// Forget removes an edge and saves the table. The edge is listed again at its next request. After an error it
// is removed too, but can return at a restart until a later save has succeeded.
func (t *Table) Forget(id string) (found bool, err error) {
	if t.o.Access != nil {
		if err := t.o.Access.Release(id); err != nil {
			return false, err
		}
	}
	t.mu.Lock()
	e := t.entries[id]
	delete(t.entries, id)
	applicants := len(t.applicants)
	maps.DeleteFunc(t.applicants, func(_ string, a *applicant) bool { return a.Identity.Edge == id })
	found = e != nil || len(t.applicants) < applicants
	t.mu.Unlock()
	if !found {
		return false, nil
	}
	if e != nil {
		e.forgotten.Store(true)
	}
	if err = t.saver.Save(); err != nil {
		t.saver.Changed()
	}
	return true, err
}

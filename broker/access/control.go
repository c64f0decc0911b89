// Package access decides who may do what: it keeps users and their rules, checks the
// signatures of requests, and answers the operators that manage both (codes 3001 to 3010).
//
//	request ─▶ guard ─┬─ whose code is it? ── a client's, and nobody has to sign ──────▶ served
//	                  ├─ an operator's from this host¹, or signed by one who may ──────▶ served
//	                  └─ signed? by a user that is enabled? who may do all it needs? ──▶ served
//
// ¹ If it changes something, it must come from root or the process's own account.
//
// What a request needs is in protocol/rights. The table is config/access.json; it has the
// secret keys in clear, since signatures are keyed with them, and only its owner can read it.
//
// The guard runs on the goroutine that reads the connection. It checks every signature, which takes about 2 µs
// for 1 KiB. Objects that a request reaches without naming them (a message by its log offset, light queues, half
// messages) are checked where they are found, with MayRead, MaySendTo and MayHear. A Permit checks each message
// that is delivered.
//
// Open the table after the store, whose lock keeps a second process out.
package access

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/net/throttle"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/spool/segment"
)

// FileName is that of the table in a role's config directory.
const FileName = "access.json"

// Settings say how much is asked of a request. They can be changed while requests are served.
type Settings struct {
	// Authentication demands a user's signature on every request. Without it, only operators'
	// requests from other hosts need one.
	Authentication bool
	// Authorization lets rules decide what users who are not super may do. Without it every
	// user may do everything that is not kept for super users.
	Authorization bool
	// UnsignedRemoteOperators serves operators' requests from other hosts though nobody signed
	// them. It has no effect under Authentication.
	UnsignedRemoteOperators bool
	// Supers are super users that are there from the start. A password that differs from the
	// one given last takes the place of the user's, which servers can use for another day.
	Supers []Login
}

// A Login is a user's name and password, which clients call access key and secret key.
type Login struct{ Name, Password string }

// Options configure a Control. Zero values take the defaults.
type Options struct {
	Settings Settings
	Cluster  string     // what rules about the cluster call it; "DefaultCluster"
	FS       segment.FS // segment.OS
	Logger   *slog.Logger
	Now      func() time.Time // wall clock for data versions; time.Now
	// Behind, if set, reports whether this replica may lack changes of its master's users. It must not wait.
	Behind func() bool
}

// A Control decides for all servers that it is given to. Its methods are safe for concurrent use.
type Control struct {
	o       Options
	cluster []byte
	users   atomic.Pointer[userTable] // replaced under configuring
	audit   atomic.Pointer[auditLog]  // nil while the users are read-only
	replica replicaFiles
	pace    *rate.Limiter // of lines about refusals
	held    atomic.Int64  // refusals that no line told of

	failures throttle.Table // of logins

	edges     atomic.Pointer[edgeTable] // replaced under configuring
	merging   sync.Mutex                // held while a read-only table of edges is replaced
	digest    tableDigest
	edgeConns edgeConns
	rosters   rosterCache
	roles     edgeRoles
	edgeList  atomic.Pointer[fleet.Table] // nil until a broker serves

	configuring sync.RWMutex // held shared by requests that change the table
	replacing   sync.Mutex   // held while now and signer change
	now         atomic.Pointer[state]
	signer      signature.Signer
}

// A userTable holds the users. On a standby it has no file and must not be changed.
type userTable struct {
	*statefile.Table[user, tableFile]
	replicated changes // a standby's users as the master saved them; nil if the table is writable
}

func (t *userTable) readOnly() bool { return t.replicated != nil }

// rows returns the saved users.
func (t *userTable) rows() changes {
	if t.readOnly() {
		return t.replicated
	}
	return maps.Collect(t.View().All())
}

// A state is what decisions are made by. It never changes; caches hold as long as it is the
// present one.
type state struct {
	Settings
	users *view
	// nobody stands for users that are not there: checking a signature takes as long.
	nobody *user
}

// Open loads the table in dir, or begins a new one. It is an error when every request must
// be signed and nobody could manage the users.
func Open(dir string, o Options) (*Control, error) {
	c := newControl(o)
	table, _, err := c.openTable(c.o.FS, dir)
	if err != nil {
		return nil, err
	}
	edges, err := c.openEdges(c.o.FS, dir)
	if err != nil {
		return nil, err
	}
	audit, err := openAuditLog(c.o.FS, dir, c.o.Logger)
	if err != nil {
		return nil, err
	}
	c.audit.Store(audit)
	c.users.Store(table)
	c.useEdges(edges)
	return c, c.Configure(o.Settings)
}

func newControl(o Options) *Control {
	if o.Cluster == "" {
		o.Cluster = "DefaultCluster"
	}
	if o.FS == nil {
		o.FS = segment.OS()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	return &Control{o: o, cluster: []byte(o.Cluster), pace: rate.NewLimiter(1, 20)}
}

// openTable loads the writable table in dir. found is false if none was ever saved there.
func (c *Control) openTable(fsys segment.FS, dir string) (table *userTable, found bool, err error) {
	if err := fsys.MkdirAll(dir); err != nil {
		return nil, false, fmt.Errorf("users: %w", err)
	}
	path := filepath.Join(dir, FileName)
	file := statefile.New(segment.Private(fsys), path, c.o.Logger, (*tableFile).check)
	loaded, lost, err := file.LoadOrSetAside(c.o.Now()) // without users nobody gets in: that is the safe side
	if err != nil {
		return nil, false, fmt.Errorf("users: %w", err)
	}
	found = loaded != nil || lost
	if loaded == nil {
		loaded = &tableFile{}
	} else if info, err := fsys.Stat(path); err == nil && info.Mode().Perm()&0o077 != 0 {
		c.o.Logger.Warn("other users of this host can read the passwords; restrict the file's mode", "file", path, "mode", info.Mode().Perm())
	}
	return &userTable{Table: statefile.NewTable(loaded.DataVersion, c.usersOf(loaded, path), statefile.TableOptions[user, tableFile]{
		File: file, Form: form, Saved: c.publish, Now: c.o.Now,
	})}, found, nil
}

// usersOf returns the valid users of the table that was loaded from path.
func (c *Control) usersOf(loaded *tableFile, path string) changes {
	users := changes{}
	for name, row := range loaded.UserTable {
		if row == nil {
			continue
		}
		u, err := row.user(name)
		if err != nil {
			c.o.Logger.Error("ignoring an invalid entry in the table of users", "file", path, "user", name, "err", err)
			continue
		}
		users[name] = u
	}
	return users
}

// Configure puts settings into force, or changes nothing and says why.
func (c *Control) Configure(s Settings) error {
	c.configuring.Lock()
	defer c.configuring.Unlock()
	table := c.users.Load()
	if table.readOnly() {
		return c.followLocked(table.replicated, s)
	}
	if err := c.addSupers(table, s); err != nil {
		return err
	}
	c.putInForce(s)
	c.nameLeftOver(s.Supers)
	return nil
}

func (c *Control) putInForce(s Settings) {
	c.replace(func(state) state { return state{Settings: s, nobody: &user{password: rand.Text()}} })
}

// addSupers saves the super users of s in a writable table.
func (c *Control) addSupers(table *userTable, s Settings) error {
	var entries []fleet.AuditEntry
	err := table.Change(func(now *view) (changes, error) {
		change, err := c.configuredSupers(now, s)
		for name, u := range change {
			entries = append(entries, fleet.AuditEntry{
				User: configurationUser, Action: "user taken from the configuration", Object: name, Detail: userChanges(now.Get(name), u),
			})
		}
		return change, err
	})
	if err != nil {
		return err
	}
	for _, e := range entries {
		c.Record(e)
	}
	return nil
}

// configuredSupers returns the users that s adds or changes.
func (c *Control) configuredSupers(now *view, s Settings) (changes, error) {
	change := changes{}
	for _, login := range s.Supers {
		u, err := c.superUser(now.Get(login.Name), login)
		if err != nil {
			return nil, err
		}
		if u != nil {
			change[login.Name] = u
		}
	}
	if s.Authentication && len(change) == 0 && !hasSuper(now, nil) {
		return nil, errors.New("requests must be signed, but there is no super user; name one in the configuration")
	}
	return change, nil
}

// nameLeftOver warns of super users that an earlier configuration made. They may have rules and
// passwords from tools since, so only an operator can say that they go.
func (c *Control) nameLeftOver(configured []Login) {
	for name, u := range c.users.Load().View().All() {
		if u.configured == "" || !u.super || u.disabled || slices.ContainsFunc(configured, func(l Login) bool { return l.Name == name }) {
			continue
		}
		c.o.Logger.Warn("a former administrator from the configuration is still a super user; delete it if nobody needs it", "user", name)
	}
}

// superUser is what the configuration makes of a user, nil for no change.
func (c *Control) superUser(old *user, login Login) (*user, error) {
	if err := checkUserName(login.Name); err != nil {
		return nil, err
	}
	if login.Password == "" {
		return nil, fmt.Errorf("user %s has no password", login.Name)
	}
	u := user{name: login.Name}
	if old != nil {
		u = *old
	}
	if changed, err := u.configure(login.Password, c.o.Now()); !changed {
		return nil, err
	}
	return &u, nil
}

// hasSuper reports whether a super user can sign in when change is made.
func hasSuper(now *view, change changes) bool {
	for name, u := range now.All() {
		if next, changes := change[name]; changes {
			u = next
		}
		if u != nil && u.super && !u.disabled {
			return true
		}
	}
	return false
}

// publish lets decisions be made by what was saved.
func (c *Control) publish() {
	if c.now.Load() != nil { // else Configure follows
		c.replace(func(now state) state { return now })
	}
}

// replace makes a new state with the newest users.
func (c *Control) replace(edit func(now state) state) {
	c.replacing.Lock()
	defer c.replacing.Unlock()
	var next state
	if old := c.now.Load(); old != nil {
		next = *old
	}
	next = edit(next)
	next.users = c.users.Load().View()
	c.now.Store(&next)
	c.updateSigner(&next)
}

// Settle leaves the table in its file alone; for the end of a process.
func (c *Control) Settle() error {
	if log := c.audit.Load(); log != nil {
		_ = log.saver.Flush() // the saver logs a failure, and the process's log has the entries
	}
	if table := c.users.Load(); !table.readOnly() {
		return errors.Join(table.Settle(), c.edges.Load().Settle())
	}
	return nil
}

package access

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

var errReadOnly = errcode.Errorf(protocol.NoPermission, errcode.ReadOnlyReplica, "users and rules are read-only on this replica; change them on the master")

var errBehind = protocol.Errorf(protocol.ServiceNotAvailable,
	"this replica does not follow a master at present, so it may lack this user or its rights; try again")

// unlessBehind returns a user's rejection, or a transient error if this replica cannot be sure of it. One that was
// wiped or restored lacks users until it has caught up, and clients give up after a rejection. Super users are
// configured on every host.
func (c *Control) unlessBehind(g *guard, err *protocol.Error) *protocol.Error {
	if err == nil || err.Code != protocol.NoPermission || len(g.name) == 0 || g.user.super {
		return err
	}
	if c.o.Behind != nil && c.users.Load().readOnly() && c.o.Behind() {
		return errBehind
	}
	return err
}

// replicaFiles says where a Control from NewReplicated finds its table.
type replicaFiles struct{ dir, formerDir string }

// NewReplicated returns a Control for a table in a replicated store. It touches no file, and knows only
// the configured super users until Follow or Lead is called. While dir has no table, the one in formerDir
// is used, if that is not empty; Lead copies it.
func NewReplicated(dir, formerDir string, o Options) (*Control, error) {
	c := newControl(o)
	c.replica = replicaFiles{dir, formerDir}
	c.users.Store(c.readOnlyTable(changes{}))
	c.useEdges(readOnlyEdges(nil))
	return c, c.Configure(o.Settings)
}

// Follow makes the table read-only and loads it again. Call it whenever the master has changed its files.
// The configured super users are added in memory only. After an error the previous users stay in force.
func (c *Control) Follow() error { return errors.Join(c.FollowUsers(), c.FollowEnrollments()) }

// FollowUsers is Follow without the enrollments.
func (c *Control) FollowUsers() error {
	c.configuring.Lock()
	defer c.configuring.Unlock()
	c.audit.Store(nil)
	users, err := c.read(c.replica.dir)
	if users == nil && err == nil {
		users, err = c.readFormer()
	}
	if err != nil {
		users = c.users.Load().rows()
	}
	return errors.Join(err, c.followLocked(users, c.now.Load().Settings))
}

// Lead loads the table from fsys and makes it writable. Changes are saved through fsys until Follow is called.
func (c *Control) Lead(fsys segment.FS) error {
	c.configuring.Lock()
	defer c.configuring.Unlock()
	table, found, err := c.openTable(fsys, c.replica.dir)
	if err != nil {
		return err
	}
	if !found {
		former, err := c.readFormer()
		if err == nil {
			err = table.Change(func(*view) (changes, error) { return former, nil })
		}
		if err != nil {
			return fmt.Errorf("cannot copy the users of %s into the replicated store: %w", c.replica.formerDir, err)
		}
	}
	audit, err := openAuditLog(fsys, c.replica.dir, c.o.Logger)
	if err != nil {
		return err
	}
	c.audit.Store(audit)
	settings := c.now.Load().Settings
	if err := c.addSupers(table, settings); err != nil {
		return err
	}
	edges, err := c.openEdges(fsys, c.replica.dir)
	if err != nil {
		return err
	}
	c.users.Store(table)
	c.useEdges(edges)
	c.publish()
	c.nameLeftOver(settings.Supers)
	return nil
}

// Check returns the error with which Configure would reject s, short of a failed save. It never waits.
func (c *Control) Check(s Settings) error {
	table := c.users.Load()
	s.Authentication = s.Authentication && !table.readOnly() // the master's users may be yet to come
	_, err := c.configuredSupers(table.View(), s)
	return err
}

// followLocked puts the master's users into force, with the super users of s added.
func (c *Control) followLocked(replicated changes, s Settings) error {
	supers, err := c.configuredSupers(c.readOnlyTable(replicated).View(), Settings{Supers: s.Supers})
	if err != nil {
		return err
	}
	for name, u := range replicated {
		if supers[name] == nil {
			supers[name] = u
		}
	}
	table := c.readOnlyTable(supers)
	table.replicated = replicated
	c.users.Store(table)
	c.putInForce(s)
	return nil
}

func (c *Control) readOnlyTable(users changes) *userTable {
	return &userTable{statefile.NewTable(protocol.DataVersion{}, users, statefile.TableOptions[user, tableFile]{}), users}
}

// read returns the users in dir without changing a file, or nil if there is no table.
func (c *Control) read(dir string) (changes, error) {
	path := filepath.Join(dir, FileName)
	loaded, err := statefile.ReadCopy(c.o.FS, path, (*tableFile).check)
	if loaded == nil || err != nil {
		return nil, err
	}
	return c.usersOf(loaded, path), nil
}

// readFormer returns the users from before replication, which may be none.
func (c *Control) readFormer() (users changes, err error) {
	if c.replica.formerDir != "" {
		users, err = c.read(c.replica.formerDir)
	}
	if users == nil {
		users = changes{}
	}
	return users, err
}

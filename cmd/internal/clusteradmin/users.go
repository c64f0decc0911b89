package clusteradmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// A User is an account, without its password. If servers disagree about it, each version is one User.
type User struct {
	Name        string   `json:"name"`
	Super       bool     `json:"super"`
	Enabled     bool     `json:"enabled"`
	Servers     []string `json:"servers"`
	OldPassword bool     `json:"oldPassword"` // the password before the last change is valid too
}

// UserSettings are the values to set for a user. Absent ones stay as they are, or get the server's default.
type UserSettings struct {
	Password        string
	KeepOldPassword bool
	Super, Enabled  protocol.Opt[bool]

	// These are for CreateUser only.
	Grants   []Grant
	MayExist bool // an existing user is no error, and gets the Grants too
}

func (u UserSettings) info(name string) protocol.UserInfo {
	info := protocol.UserInfo{Username: name, Password: u.Password, OldPassword: u.KeepOldPassword}
	if u.Super.Present {
		info.UserType = map[bool]string{true: "Super", false: "Normal"}[u.Super.Value]
	}
	if u.Enabled.Present {
		info.UserStatus = map[bool]string{true: "enable", false: "disable"}[u.Enabled.Value]
	}
	return info
}

// Users returns all users in order.
func (a *Admin) Users(ctx context.Context) ([]User, error) {
	lists, err := collect(a.servers, func(s server) ([]User, error) {
		infos, err := get[[]protocol.UserInfo](ctx, s, protocol.AuthListUser, &protocol.ListUsersRequest{})
		var users []User
		for _, u := range infos {
			users = append(users, User{u.Username, strings.EqualFold(u.UserType, "Super"), !strings.EqualFold(u.UserStatus, "disable"), []string{s.name}, u.OldPassword})
		}
		return users, s.failed(err)
	})
	users := mergeServers(slices.Concat(lists...), func(u *User) (string, *[]string) {
		return fmt.Sprintf("%q %t %t %t", u.Name, u.Super, u.Enabled, u.OldPassword), &u.Servers
	})
	slices.SortStableFunc(users, func(a, b User) int { return cmp.Compare(a.Name, b.Name) })
	return users, err
}

// mergeServers joins the rows with the same key into one that lists all their servers.
func mergeServers[T any](rows []T, split func(*T) (key string, servers *[]string)) []T {
	merged, index := []T{}, map[string]int{}
	for _, row := range rows {
		key, servers := split(&row)
		if i, ok := index[key]; ok {
			_, all := split(&merged[i])
			*all = append(*all, *servers...)
			continue
		}
		index[key] = len(merged)
		merged = append(merged, row)
	}
	return merged
}

func (s server) hasUser(ctx context.Context, name string) (bool, error) {
	user, err := get[protocol.UserInfo](ctx, s, protocol.AuthGetUser, &protocol.UserRequest{Username: name})
	return user.Username != "", err
}

func errNoUser(name string) error { return fmt.Errorf("user %q does not exist", name) }

// CheckUser returns an error unless at least one server has the user.
func (a *Admin) CheckUser(ctx context.Context, name string) error {
	found, err := collect(a.servers, func(s server) (bool, error) {
		exists, err := s.hasUser(ctx, name)
		return exists, s.failed(err)
	})
	switch {
	case slices.Contains(found, true):
		return nil
	case len(found) == 0:
		return err
	}
	return errors.Join(errNoUser(name), err)
}

// CreateUser creates a user on the servers that lack it.
func (a *Admin) CreateUser(ctx context.Context, name string, settings UserSettings) ([]Change, error) {
	unneeded := fmt.Errorf("user %q already exists", name)
	if settings.MayExist {
		unneeded = nil
	}
	return a.change(unneeded, func(s server) (bool, error) {
		exists, err := s.hasUser(ctx, name)
		if !exists && err == nil {
			err = put(ctx, s, protocol.AuthCreateUser, &protocol.UserRequest{Username: name}, settings.info(name))
		}
		if err != nil || exists && !settings.MayExist {
			return false, err
		}
		changed := !exists
		for _, g := range settings.Grants {
			granted, err := s.grant(ctx, g)
			if err != nil {
				return false, err
			}
			changed = changed || granted
		}
		return changed, nil
	})
}

// UpdateUser changes a user. A server that lacks the user counts as failed.
func (a *Admin) UpdateUser(ctx context.Context, name string, settings UserSettings) ([]Change, error) {
	return a.change(nil, func(s server) (bool, error) {
		if exists, err := s.hasUser(ctx, name); !exists {
			return false, cmp.Or(err, errNoUser(name))
		}
		if settings.KeepOldPassword {
			if err := s.checkOldPasswords(ctx, name); err != nil {
				return false, err
			}
		}
		return true, put(ctx, s, protocol.AuthUpdateUser, &protocol.UserRequest{Username: name}, settings.info(name))
	})
}

// checkOldPasswords returns an error if the server would replace a password that it is asked to keep.
func (s server) checkOldPasswords(ctx context.Context, name string) error {
	resp, err := s.call(ctx, protocol.AuthGetUser, &protocol.UserRequest{Username: name}, nil)
	if err != nil {
		return err
	}
	if _, ok := resp.Fields.Get(protocol.FieldOldPasswords); !ok {
		return errors.New("this server cannot keep two passwords: it is Apache's")
	}
	return nil
}

// DeleteUser deletes a user with its rules.
func (a *Admin) DeleteUser(ctx context.Context, name string) ([]Change, error) {
	return a.change(errNoUser(name), func(s server) (bool, error) {
		if exists, err := s.hasUser(ctx, name); !exists {
			return false, err
		}
		return true, s.do(ctx, protocol.AuthDeleteUser, &protocol.UserRequest{Username: name})
	})
}

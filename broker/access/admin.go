package access

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/text/passwd"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

// maxRules bounds the rules of one user.
const maxRules = 4096

// Routes are the requests of those who manage users and rules. Codes and remarks are those of Apache's broker,
// which answers code 16 to everything that is wrong with a user or a rule.
func (c *Control) Routes() remoting.Table {
	const limit = 16
	return remoting.Table{
		protocol.AuthCreateUser: {Handler: c.createUser, Limit: limit},
		protocol.AuthUpdateUser: {Handler: c.updateUser, Limit: limit},
		protocol.AuthDeleteUser: {Handler: handler.WithHeader(c.deleteUser), Limit: limit},
		protocol.AuthGetUser:    {Handler: handler.WithHeader(c.user), Limit: limit},
		protocol.AuthListUser:   {Handler: handler.WithHeader(c.listUsers), Limit: limit},
		protocol.AuthCreateACL:  {Handler: handler.WithHeader(c.setRules), Limit: limit},
		protocol.AuthUpdateACL:  {Handler: handler.WithHeader(c.setRules), Limit: limit},
		protocol.AuthDeleteACL:  {Handler: handler.WithHeader(c.deleteRules), Limit: limit},
		protocol.AuthGetACL:     {Handler: handler.WithHeader(c.rules), Limit: limit},
		protocol.AuthListACL:    {Handler: handler.WithHeader(c.listRules), Limit: limit},
		protocol.ListAudit:      {Handler: c.listAudit, Limit: 4},
		protocol.DeclareClient:  {Handler: c.clientDeclared, Inline: true},

		protocol.ExchangeEnrollments: {Handler: sharedTable{c}.exchange, Limit: 1024}, // each gateway keeps some waiting
	}
}

// createUser answers 3001.
func (c *Control) createUser(_ context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	name, info, err := userOf(req)
	if err != nil {
		return nil, err
	}
	super := c.asSuper(conn, req)
	return c.change(conn, req, "user created", name, func(now *view) (*user, error) {
		u, err := (&user{name: name}).with(info)
		switch {
		case now.Get(name) != nil:
			return nil, refuse("The user is existed")
		case err != nil:
			return nil, err
		case strings.TrimSpace(u.password) == "":
			return nil, refuse("password can not be blank")
		case u.super && !super:
			countDenial(conn)
			return nil, refuse("The super user can only be create by super user")
		}
		return u, nil
	})
}

// updateUser answers 3002: texts that are empty stay as they are.
func (c *Control) updateUser(_ context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	name, info, err := userOf(req)
	if err != nil {
		return nil, err
	}
	super := c.asSuper(conn, req)
	return c.change(conn, req, "user changed", name, func(now *view) (*user, error) {
		old := now.Get(name)
		if old == nil {
			return nil, refuse("The user is not exist")
		}
		u, err := old.with(info)
		if err == nil && (old.super || u.super) && !super {
			countDenial(conn)
			err = refuse("The super user can only be update by super user")
		}
		return u, err
	})
}

// deleteUser answers 3003. The user's rules go along.
func (c *Control) deleteUser(_ context.Context, conn *remoting.Conn, req *protocol.Command, h *protocol.UserRequest) (*protocol.Command, error) {
	super := c.asSuper(conn, req)
	return c.change(conn, req, "user deleted", h.Username, func(now *view) (*user, error) {
		if old := now.Get(h.Username); old != nil && old.super && !super {
			countDenial(conn)
			return nil, refuse("The super user can only be update by super user")
		}
		return nil, nil
	})
}

// user answers 3004: without a body when there is no such user.
func (c *Control) user(_ context.Context, conn *remoting.Conn, req *protocol.Command, h *protocol.UserRequest) (*protocol.Command, error) {
	if strings.TrimSpace(h.Username) == "" {
		return nil, protocol.Errorf(protocol.InvalidParameter, "The username is blank")
	}
	u := c.users.Load().View().Get(h.Username)
	if u == nil {
		return handler.Success(), nil
	}
	resp, err := protocol.NewJSONResponse(nil, c.shown(u, c.maySeeKeys(conn, req)))
	if err == nil {
		resp.AddField(protocol.FieldOldPasswords, "true")
	}
	return resp, err
}

// listUsers answers 3005, in the order of the names.
func (c *Control) listUsers(_ context.Context, conn *remoting.Conn, req *protocol.Command, h *protocol.ListUsersRequest) (*protocol.Command, error) {
	super := c.maySeeKeys(conn, req)
	users := []protocol.UserInfo{}
	for name, u := range c.users.Load().View().All() {
		if strings.Contains(name, h.Filter) {
			users = append(users, c.shown(u, super))
		}
	}
	slices.SortFunc(users, func(a, b protocol.UserInfo) int { return strings.Compare(a.Username, b.Username) })
	return list(users)
}

// setRules answers 3006 and 3007, which mean the same: rules for new resources come to those
// that the subject has, others take the place of the old.
func (c *Control) setRules(_ context.Context, conn *remoting.Conn, req *protocol.Command, h *protocol.ACLRequest) (*protocol.Command, error) {
	var info protocol.ACLInfo
	if err := protocol.UnmarshalRequest(req.Body, &info); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "rules: %v", err)
	}
	if info.Subject == "" {
		info.Subject = h.Subject
	}
	name, err := subjectName(info.Subject)
	if err != nil {
		return nil, err
	}
	more, err := parsePolicies(info.Policies)
	if err == nil && more.empty() {
		err = refuse("The policies is empty.")
	}
	if err != nil {
		return nil, refusal(err)
	}
	var granted user
	resp, err := c.change(conn, req, "rules changed", name, func(now *view) (*user, error) {
		old := now.Get(name)
		if old == nil {
			return nil, refuse("The subject of %s is not exist.", info.Subject)
		}
		granted = *old
		if granted.rules = old.rules.with(more); granted.rules.len() > maxRules {
			return nil, refuse("%s would have more than %d rules; patterns such as Topic:orders* take the place of many", info.Subject, maxRules)
		}
		return &granted, nil
	})
	if err == nil {
		resp.Remark = ruleWarnings(c.now.Load().Settings, c.o.Cluster, &granted, more).remark()
	}
	return resp, err
}

// deleteRules answers 3008: it removes the rule for one resource, or all.
func (c *Control) deleteRules(_ context.Context, conn *remoting.Conn, req *protocol.Command, h *protocol.DeleteACLRequest) (*protocol.Command, error) {
	name, err := subjectName(h.Subject)
	if err != nil {
		return nil, err
	}
	var resource pattern
	if h.Resource != "" {
		if resource, err = parsePattern(h.Resource); err != nil {
			return nil, refusal(err)
		}
	}
	return c.change(conn, req, "rules deleted", name, func(now *view) (*user, error) {
		old := now.Get(name)
		switch {
		case old == nil:
			return nil, refuse("The subject is not exist.")
		case old.rules.empty():
			return nil, refuse("The acl is not exist.")
		}
		u := *old
		if h.Resource == "" {
			u.rules = rulebook{}
		} else {
			u.rules = old.rules.without(resource, strings.EqualFold(h.PolicyType, "Default"))
		}
		return &u, nil
	})
}

// rules answers 3009: without a body when the subject has none.
func (c *Control) rules(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.ACLRequest) (*protocol.Command, error) {
	name, err := subjectName(h.Subject)
	if err != nil {
		return nil, err
	}
	u := c.users.Load().View().Get(name)
	switch {
	case u == nil:
		return nil, refuse("The subject is not exist.")
	case u.rules.empty():
		return handler.Success(), nil
	}
	return protocol.NewJSONResponse(nil, protocol.ACLInfo{Subject: subject(name), Policies: u.rules.policies("")})
}

// listRules answers 3010, in the order of the subjects.
func (c *Control) listRules(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.ListACLsRequest) (*protocol.Command, error) {
	all := []protocol.ACLInfo{}
	for name, u := range c.users.Load().View().All() {
		if !strings.Contains(subject(name), h.SubjectFilter) {
			continue
		}
		if policies := u.rules.policies(h.ResourceFilter); len(policies) > 0 {
			all = append(all, protocol.ACLInfo{Subject: subject(name), Policies: policies})
		}
	}
	slices.SortFunc(all, func(a, b protocol.ACLInfo) int { return strings.Compare(a.Subject, b.Subject) })
	return list(all)
}

// change puts what edit returns in the place of a user, nil for none, and answers when that is
// durable. What was done, and who asked, goes to the audit log.
func (c *Control) change(conn *remoting.Conn, req *protocol.Command, done, name string, edit func(*view) (*user, error)) (*protocol.Command, error) {
	c.configuring.RLock()
	defer c.configuring.RUnlock()
	table := c.users.Load()
	if table.readOnly() {
		return nil, errReadOnly
	}
	var warned warnings
	var before, after *user
	err := table.Change(func(now *view) (changes, error) {
		u, err := edit(now)
		if err != nil {
			return nil, refusal(err)
		}
		if u == nil && now.Get(name) == nil {
			return nil, nil
		}
		change := changes{name: u}
		if c.now.Load().Authentication && !hasSuper(now, change) {
			return nil, refuse("%s is the last super user; make another one first", name)
		}
		before, after = now.Get(name), u
		warned = userWarnings(c.now.Load().Settings, before, after)
		return change, nil
	})
	if err != nil {
		return nil, err
	}
	if before != nil || after != nil {
		c.RecordRequest(conn, req, done, name, userChanges(before, after))
	}
	return protocol.NewResponse(protocol.Success, warned.remark(), nil, nil), nil
}

// asSuper reports whether a request, which the guard has admitted, has the rights of a super
// user. Where nobody has to sign, everybody who gets here does.
func (c *Control) asSuper(conn *remoting.Conn, req *protocol.Command) bool {
	now := c.now.Load()
	if now.servesUnsigned(conn) {
		return true
	}
	// The guard has not checked the signature of a request from this host that only reads.
	name, _ := req.Fields.Get(signature.AccessKey)
	u, signer := now.users.GetBytes(name), signerOf(conn)
	return u != nil && u.super && (now.Authentication || signer != nil && signer.name == u.name)
}

// servesUnsigned reports whether all operators' requests on a connection are served without a check of their signatures.
func (s *Settings) servesUnsigned(conn *remoting.Conn) bool {
	return !s.Authentication && (s.UnsignedRemoteOperators || fromOwnAccount(conn))
}

// maySeeKeys is asSuper for who wants to know secret keys. Where other hosts are served
// unsigned, nobody has looked whether theirs fits, and keys may open other servers, too.
func (c *Control) maySeeKeys(conn *remoting.Conn, req *protocol.Command) bool {
	if _, declined := req.Fields.Get(protocol.FieldNoPasswords); declined {
		return false
	}
	if now := c.now.Load(); !now.Authentication && now.UnsignedRemoteOperators {
		return fromOwnAccount(conn)
	}
	return c.asSuper(conn, req)
}

// shown is a user as an answer has it: with the secret key only for super users, who copy
// users from server to server with it.
func (c *Control) shown(u *user, super bool) protocol.UserInfo {
	info := u.info()
	if super {
		info.Password = u.password
	}
	return info
}

func userOf(req *protocol.Command) (string, protocol.UserInfo, error) {
	var h protocol.UserRequest
	var info protocol.UserInfo
	if err := req.DecodeHeader(&h); err != nil {
		return "", info, err
	}
	if h.Username == "" {
		return "", info, protocol.Errorf(protocol.InvalidParameter, "The username is blank")
	}
	if err := protocol.UnmarshalRequest(req.Body, &info); err != nil {
		return "", info, protocol.Errorf(protocol.InvalidParameter, "user: %v", err)
	}
	if err := checkUserName(h.Username); err != nil {
		return "", info, refusal(err)
	}
	if passwd.IsHash(info.Password) {
		return "", info, protocol.Errorf(protocol.InvalidParameter, "want a password, not its hash; the MQTT input takes hashes from its password_file")
	}
	return h.Username, info, nil
}

func subject(user string) string { return "User:" + user }

// subjectName is the user that a subject names; there are no other subjects.
func subjectName(subject string) (string, error) {
	kind, name, found := strings.Cut(subject, ":")
	if !found || !strings.EqualFold(kind, "User") || name == "" {
		return "", refuse("subject %.64q: want User:name", subject)
	}
	return name, nil
}

// refusal makes an error of this package an answer.
func refusal(err error) error {
	var known *protocol.Error
	if err == nil || errors.As(err, &known) {
		return err
	}
	return refuse("%s", err)
}

func refuse(format string, args ...any) error {
	return protocol.Errorf(protocol.NoPermission, format, args...)
}

// list answers with an array, or without a body, as Apache's broker does, when it is empty.
func list[T any](rows []T) (*protocol.Command, error) {
	if len(rows) == 0 {
		return handler.Success(), nil
	}
	return protocol.NewJSONResponse(nil, rows)
}

package classic

import (
	"context"
	"fmt"
	"strings"

	"github.com/sluicemq/sluice/protocol"
)

// usersTable is the text of access.json, which package broker/access reads.
type usersTable struct {
	UserTable map[string]userRow `json:"userTable"`
}

type userRow struct {
	Password   string                `json:"password"`
	UserStatus string                `json:"userStatus"`
	UserType   string                `json:"userType"`
	Policies   []protocol.PolicyInfo `json:"policies,omitempty"`
}

// users returns the master's users and their rules as one table, or no table if it keeps none.
func (m *master) users(ctx context.Context) ([]table, error) {
	if m.config["authenticationMetadataProvider"] == "" {
		return nil, nil
	}
	users, _, err := fetch[[]protocol.UserInfo](ctx, m, protocol.AuthListUser, &protocol.ListUsersRequest{})
	if err != nil {
		return nil, err
	}
	var rules []protocol.ACLInfo
	if m.config["authorizationMetadataProvider"] != "" {
		if rules, _, err = fetch[[]protocol.ACLInfo](ctx, m, protocol.AuthListACL, &protocol.ListACLsRequest{}); err != nil {
			return nil, err
		}
	}
	policies := map[string][]protocol.PolicyInfo{}
	for _, acl := range rules {
		if name, ok := strings.CutPrefix(acl.Subject, "User:"); ok {
			policies[name] = append(policies[name], acl.Policies...)
		}
	}
	file := usersTable{UserTable: map[string]userRow{}}
	for _, u := range users {
		if u.Password == "" {
			return nil, fmt.Errorf("the master does not show the secret key of user %q", u.Username)
		}
		file.UserTable[u.Username] = userRow{u.Password, u.UserStatus, u.UserType, policies[u.Username]}
	}
	text, err := protocol.Marshal(&file)
	if err != nil {
		return nil, fmt.Errorf("cannot encode the master's users: %w", err)
	}
	return []table{{usersFile, text}}, nil
}

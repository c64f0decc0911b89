package access

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/protocol"
)

// A user is one version of an account with its rules. It never changes.
type user struct {
	name     string
	password string // in clear: signatures are keyed with it
	// oldPassword, unless it is empty, is valid too, until the user's clients have the new one.
	oldPassword string
	forServers  serverPassword
	super       bool // may do everything
	disabled    bool
	rules       rulebook
	// configured is the sum of the password that the configuration gave last, so that it
	// takes effect when it changes and not at every start.
	configured string
}

type (
	view    = statefile.View[user]
	changes = map[string]*user
)

// tableFile is the text of access.json.
type tableFile struct {
	DataVersion protocol.DataVersion `json:"dataVersion"`
	UserTable   map[string]*userRow  `json:"userTable"`
}

type userRow struct {
	Password   string                `json:"password"`
	UserStatus string                `json:"userStatus"`
	UserType   string                `json:"userType"`
	Policies   []protocol.PolicyInfo `json:"policies,omitempty"`
	Configured string                `json:"configured,omitempty"`
	// Older releases ignore these, and drop them when they save the table.
	OldPassword string          `json:"oldPassword,omitempty"`
	ForServers  *serverPassword `json:"forServers,omitempty"`
}

func (f *tableFile) check() error {
	if f.UserTable == nil {
		return errors.New("has no userTable")
	}
	return nil
}

func form(version protocol.DataVersion, users iter.Seq2[string, *user]) *tableFile {
	file := &tableFile{DataVersion: version, UserTable: map[string]*userRow{}}
	for name, u := range users {
		if u == nil {
			file.UserTable[name] = nil
			continue
		}
		info := u.info()
		row := &userRow{
			Password: u.password, UserStatus: info.UserStatus, UserType: info.UserType,
			Policies: u.rules.policies(""), Configured: u.configured, OldPassword: u.oldPassword,
		}
		if file.UserTable[name] = row; u.forServers.Password != "" {
			row.ForServers = &u.forServers
		}
	}
	return file
}

// user reads a row. A row that cannot be read whole is refused: half of its rules might
// allow what the other half denies.
func (r *userRow) user(name string) (*user, error) {
	u, err := (&user{name: name, configured: r.Configured}).with(protocol.UserInfo{
		Password: r.Password, UserStatus: r.UserStatus, UserType: r.UserType,
	})
	if err != nil {
		return nil, err
	}
	if u.oldPassword = r.OldPassword; r.ForServers != nil {
		u.forServers = *r.ForServers
	}
	u.rules, err = parsePolicies(r.Policies)
	return u, err
}

// with returns u with what info says; empty texts say nothing.
func (u user) with(info protocol.UserInfo) (*user, error) {
	if info.Password != "" {
		if err := u.setPassword(info.Password, info.OldPassword); err != nil {
			return nil, err
		}
	}
	switch strings.ToLower(info.UserType) {
	case "":
	case "super", "normal":
		u.super = strings.EqualFold(info.UserType, "super")
	default:
		return nil, fmt.Errorf("user type %.64q: want Super or Normal", info.UserType)
	}
	switch strings.ToLower(info.UserStatus) {
	case "":
	case "enable", "disable":
		u.disabled = strings.EqualFold(info.UserStatus, "disable")
	default:
		return nil, fmt.Errorf("user status %.64q: want enable or disable", info.UserStatus)
	}
	return &u, nil
}

// info is the user as requests have it, without the password.
func (u *user) info() protocol.UserInfo {
	info := protocol.UserInfo{Username: u.name, UserType: "Normal", UserStatus: "enable", OldPassword: u.oldPassword != ""}
	if u.super {
		info.UserType = "Super"
	}
	if u.disabled {
		info.UserStatus = "disable"
	}
	return info
}

func checkUserName(name string) error {
	if strings.TrimSpace(name) == "" {
		return errors.New("username can not be blank")
	}
	return checkText(name)
}

func sumOf(password string) string {
	sum := sha256.Sum256([]byte(password))
	return hex.EncodeToString(sum[:])
}

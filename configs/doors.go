package configs

import (
	"fmt"
	"io/fs"
	"strings"

	"github.com/sluicemq/sluice/internal/text/passwd"
	"github.com/sluicemq/sluice/sockets"
)

// Limits are the rates of a door, each per second; 0 is no limit.
type Limits struct {
	// Messages per second from all clients together.
	Messages int64 `koanf:"messages"`
	// Body bytes per second from all clients together.
	Bytes Size `koanf:"bytes"`
	// Messages per second from each client.
	ClientMessages int64 `koanf:"client_messages"`
	// Body bytes per second from each client.
	ClientBytes Size `koanf:"client_bytes"`
}

// A DoorUser is one of those whom a door lets in, if it names any.
type DoorUser struct {
	// User name.
	User string `koanf:"user"`
	// Password. For MQTT and HTTP, it can be a hash from `mosquitto_passwd`. With `access.authentication`, omit it unless it is a hash.
	Password string `koanf:"password" secret:"true"`
	// Replaces `limits.client_messages` for this user, unless 0.
	Messages int64 `koanf:"messages" default:"0"`
	// Replaces `limits.client_bytes` for this user, unless 0.
	Bytes Size `koanf:"bytes" default:"0"`
}

// limits checks those of the door with this key.
func (k *checker) limits(door string, l Limits) {
	k.clientRate(door+".limits.messages", l.Messages, 0)
	k.clientRate(door+".limits.client_messages", l.ClientMessages, l.Messages)
	k.clientRate(door+".limits.client_bytes", int64(l.ClientBytes), int64(l.Bytes))
}

func (k *checker) clientRate(key string, rate, ofDoor int64) {
	switch {
	case rate < 0:
		k.failf(key, "want a number per second, or 0 for no limit")
	case ofDoor > 0 && rate > ofDoor:
		k.failf(key, "exceeds the limit of the whole input, %d per second", ofDoor)
	}
}

// doorUsers checks those of the door with this key and these limits.
func (k *checker) doorUsers(door string, users []DoorUser, l Limits) {
	seen := map[string]bool{}
	for i, u := range users {
		key := fmt.Sprintf("%s.users[%d]", door, i)
		switch {
		case u.User == "" || strings.Contains(u.User, ":"):
			k.failf(key+".user", "want a name without a colon")
		case seen[u.User]:
			k.failf(key+".user", "%s is given twice", u.User)
		case u.Password == "" && door == "sidecar.inputs.mqtt" && k.c.Sidecar.Doors.MQTT.PasswordFile != "":
		case u.Password == "" && !k.c.Access.Authentication:
			k.failf(key+".user", "%s has no password; give one, or set access.authentication", u.User)
		case passwd.IsHash(u.Password):
			k.passwordHash(key+".password", door, u.Password)
		case u.Password != "" && k.c.Access.Authentication:
			k.failf(key+".password", "has no effect with access.authentication, which uses the passwords of the user table; remove it")
		}
		seen[u.User] = true
		k.clientRate(key+".messages", u.Messages, l.Messages)
		k.clientRate(key+".bytes", int64(u.Bytes), int64(l.Bytes))
	}
}

func (k *checker) passwordHash(key, door, text string) {
	if _, err := passwd.Parse(text); err != nil {
		k.failf(key, "%s", err)
	} else if door == "sidecar.inputs.rocketmq" {
		k.failf(key, "is a hash, but RocketMQ clients sign with the password itself")
	}
}

// A UnixSocket is a way to a door beside its port, or instead of it.
type UnixSocket struct {
	// Absolute path of the socket, at most 107 bytes.
	Path string `koanf:"path" format:"path"`
	// Who can open the socket: permissions 0600, 0660 or 0666.
	Mode string `koanf:"mode" default:"group" oneof:"owner,group,all"`
	// Local users that may connect, by name or number. If `users` and `groups` are empty, only `mode` restricts access.
	Users []string `koanf:"users" reload:"live" explicit:"write [] to allow everyone"`
	// Local groups whose members may connect, by name or number.
	Groups []string `koanf:"groups" reload:"live" explicit:"write [] to allow everyone"`
}

// FileMode is Mode as permission bits.
func (s UnixSocket) FileMode() fs.FileMode {
	return map[string]fs.FileMode{"owner": 0o600, "group": 0o660, "all": 0o666}[s.Mode]
}

// entrance checks what the RocketMQ door and the HTTP door have in common.
func (k *checker) entrance(door, listen string, s UnixSocket, l Limits, users []DoorUser) {
	switch {
	case s.Path == "" && (len(s.Users)+len(s.Groups) > 0 || s.FileMode() != sockets.DefaultMode):
		k.failf(door+".unix.path", "must be given: without it mode, users and groups have no effect")
	case s.Path == "" && listen == "" && (l != Limits{} || len(users) > 0):
		k.failf(door+".listen", "the input is disabled, so its limits and users have no effect")
	}
	k.limits(door, l)
	k.doorUsers(door, users, l)
}

package configs

import (
	"strings"
	"testing"
)

func TestValidateDoors(t *testing.T) {
	hash := "$6$c2FsdA==$" + strings.Repeat("A", 86) + "=="
	const http, rocket = "sidecar.inputs.http.", "sidecar.inputs.rocketmq."
	validate(t, []validation{
		{"a socket alone", []string{http + "listen=", rocket + "listen=", http + "unix.path=/run/s"}, ""},
		{"allowed hosts", []string{http + "allowed_hosts=panel.example,*.edge.example"}, ""},
		{"an allowed host with a port", []string{http + "allowed_hosts=panel.example:9801"}, "without scheme or port"},
		{"a socket as port", []string{http + "listen=unix:/run/s"}, "set sidecar.inputs.http.unix.path"},
		{"relative path", []string{http + "unix.path=s"}, "want an absolute path"},
		{"one socket for two", []string{http + "unix.path=/s", rocket + "unix.path=/s"}, "is already used by sidecar.inputs.rocketmq.unix.path"},
		{"peers without a socket", []string{http + "unix.users=root"}, "no effect"},
		{"limits of a shut door", []string{http + "listen=", http + "limits.messages=1"}, "no effect"},
		{"negative rate", []string{rocket + "limits.messages=-1"}, "or 0 for no limit"},
		{"client above door", []string{rocket + "limits.bytes=1KiB", rocket + "limits.client_bytes=2KiB"}, "exceeds the limit of the whole input"},
		{"a user", []string{http + "users=[{user: a, password: p, bytes: 1MiB}]"}, ""},
		{"no password", []string{http + "users=[{user: a}]"}, "has no password"},
		{"two passwords", []string{http + "users=[{user: a, password: p}]", "access.authentication=true"}, "uses the passwords of the user table"},
		{"hash", []string{http + "users=[{user: a, password: '" + hash + "'}]", "access.authentication=true"}, ""},
		{"part of a hash", []string{http + "users=[{user: a, password: '" + hash[:70] + "'}]"}, "want a whole hash"},
		{"hash for signatures", []string{rocket + "users=[{user: a, password: '" + hash + "'}]"}, "sign with the password itself"},
		{"hash for the admin", []string{"access.authentication=true", "access.admin.user=a", "access.admin.password=" + hash}, "not its hash"},
		{"user twice", []string{http + "users=[{user: a, password: p}, {user: a, password: q}]"}, "given twice"},
	})
}

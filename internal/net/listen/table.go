// Package listen declares the configuration keys that make a node listen. Validation, the checks of the host, the
// reservation of a replica's ports and the list of bound addresses all read this one table.
//
// Package configs imports it, so it finds values by their keys.
package listen

import "slices"

// A Network is a kind of socket, named as in package net.
type Network string

// The networks of listeners.
const (
	TCP      Network = "tcp"
	UDP      Network = "udp"
	Unix     Network = "unix"
	Unixgram Network = "unixgram"
)

// IsUnix reports whether the socket is a file.
func (n Network) IsUnix() bool { return n == Unix || n == Unixgram }

// IsDatagram reports whether the socket has no connections.
func (n Network) IsDatagram() bool { return n == UDP || n == Unixgram }

// A Spec declares a key whose value is host:port, or the path of a unix socket.
type Spec struct {
	Name           string // in the banner of `sluice run`, and in the control API
	Section, Field string // together they are the key
	Network        Network
	OrUnix         bool // the value may also be unix:/path
	TLS            bool // the section's tls key applies
	Anonymous      bool // the section's anonymous key applies
	Advertises     bool // the section's advertise key goes into message ids, so it must resolve
	AvoidsVIP      bool // the broker's VIP port is an error here; other listeners take precedence over it
}

const inputs = "sidecar.inputs."

// Table has all listeners but the VIP ports. Of two that clash, the later one is reported.
var Table = []Spec{
	{Name: "namesrv", Section: "namesrv", Field: "listen", Network: TCP, TLS: true, Anonymous: true},
	{Name: "broker", Section: "broker", Field: "listen", Network: TCP, TLS: true, Anonymous: true, Advertises: true},
	{Name: "sidecar rocketmq", Section: inputs + "rocketmq", Field: "listen", Network: TCP, TLS: true, Anonymous: true, Advertises: true},
	{Name: "sidecar rocketmq unix", Section: inputs + "rocketmq", Field: "unix.path", Network: Unix, Advertises: true},
	{Name: "sidecar http", Section: inputs + "http", Field: "listen", Network: TCP, TLS: true, Anonymous: true},
	{Name: "sidecar http unix", Section: inputs + "http", Field: "unix.path", Network: Unix},
	{Name: "sidecar mqtt", Section: inputs + "mqtt", Field: "listen", Network: TCP, OrUnix: true, TLS: true, Anonymous: true},
	{Name: "sidecar syslog tcp", Section: inputs + "syslog", Field: "tcp", Network: TCP, TLS: true},
	{Name: "sidecar syslog udp", Section: inputs + "syslog", Field: "udp", Network: UDP},
	{Name: "sidecar syslog unixgram", Section: inputs + "syslog", Field: "unix", Network: Unixgram},
	{Name: "replication", Section: "broker.replication", Field: "listen", Network: TCP, AvoidsVIP: true},
	{Name: "replication", Section: "sidecar.replication", Field: "listen", Network: TCP, AvoidsVIP: true},
	{Name: "controller", Section: "controller", Field: "listen", Network: TCP, TLS: true, Anonymous: true, AvoidsVIP: true},
	{Name: "controller peer", Section: "controller", Field: "peer_listen", Network: TCP, AvoidsVIP: true},
	{Name: "admin", Section: "admin", Field: "listen", Network: TCP, TLS: true, Anonymous: true},
	{Name: "gateway", Section: "gateway", Field: "listen", Network: TCP, TLS: true, Anonymous: true},
	{Name: "grpc", Section: "grpc", Field: "listen", Network: TCP, Anonymous: true}, // the node adds its role's name and certificate
	{Name: "broker http", Section: "http", Field: "listen", Network: TCP, TLS: true, Anonymous: true},
}

// Key returns the full configuration key.
func (s Spec) Key() string { return s.Section + "." + s.Field }

// IsKey reports whether the table has a key.
func IsKey(key string) bool {
	return slices.ContainsFunc(Table, func(s Spec) bool { return s.Key() == key })
}

// Package gateway carries all connections from a sidecar to a RocketMQ cluster through one HTTPS port.
//
//	driver, downlinks ─▶ Network ══ WebSocket ══▶ Server ─▶ a name server, or a registered broker
//
// Each connection is one tunnel: a WebSocket whose handshake names the target, and whose binary messages are the
// byte stream of the remoting protocol. A tunnel sends no bytes of its own after the handshake.
//
// The Server adds no rights. Servers trust their own host and, without authentication, anybody who claims to be a
// broker. So the Server passes on only the requests of clients, and first tells the target the edge's address.
// With an authority it also issues the certificates of enrolled edges, and tells the target their identity.
// A server in the same process is reached through a pipe (pipe.go), and idle tunnels give up their buffers (park.go).
// docs/contributing/fleet-protocol.md has the handshake.
package gateway

// The names in a tunnel's handshake.
const (
	subprotocol = "sluice.v1"
	// compressedSubprotocol carries the same stream in the blocks of package wsstream. The gateway compresses once
	// the edge has logged in, and the edge once the gateway does.
	compressedSubprotocol = "sluice.v2"
	// deltaSubprotocol adds delta blocks.
	deltaSubprotocol = "sluice.v3"
	// targetParameter is the query parameter with anyNameServer or a broker's advertised address.
	targetParameter = "target"
	anyNameServer   = "namesrv"
	// errorHeader has the cause of a rejection. It tells the gateway's responses from those of a reverse proxy.
	errorHeader = "Sluice-Error"
)

// subprotocols are those that both ends know, the preferred one first.
var subprotocols = []string{deltaSubprotocol, compressedSubprotocol, subprotocol}

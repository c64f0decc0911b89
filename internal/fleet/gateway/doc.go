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
	// subprotocol carries the stream in the blocks of package wsstream. The gateway compresses once the edge has
	// logged in, and the edge once the gateway does.
	subprotocol = "sluice.v3"
	// firstSubprotocol is offered by the edges of all releases, and a gateway of 0.0.2211 demands the offer.
	// A peer that has nothing else in common with this one is too old.
	firstSubprotocol = "sluice.v1"
	// targetParameter is the query parameter with anyNameServer or a broker's advertised address.
	targetParameter = "target"
	anyNameServer   = "namesrv"
	// errorHeader has the cause of a rejection. It tells the gateway's responses from those of a reverse proxy.
	errorHeader = "Sluice-Error"
)

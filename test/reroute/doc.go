// Package reroute tests, under virtual time, that the SDK and forwarding follow a new master within a second.
// Name servers, brokers and sidecars are real. A fail-over reopens the old master's store on another host with a
// higher term.
package reroute

// Package routing is a broker's side of the name servers.
//
// A Registrar keeps the broker and its topics registered. Routes looks up and caches the routes of topics, and calls
// the other brokers in them. A CreationCheck consults the routes before a send creates a topic. All three share the
// Registrar's connections, so they work only while Registrar.Run, which owns all goroutines, is running.
//
// No mutex of this package is held together with another one, or across a network call or a save. The topic table
// may therefore call Registrar.Notify at any time.
package routing

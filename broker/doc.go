// Package broker is the role that stores and serves messages: it joins the
// remoting protocol to a spool.
//
// Every message is stored through producePath (produce.go). A send takes that
// path on the goroutine that reads the connection. Each part holds only what it
// needs; Broker is the list of its parts. The sidecar embeds this engine and
// adds doors (inputs) and lanes (forwarders).
//
// A Standby (standby.go) is the read-only broker of a slave. It shares core.go and the handlers with Broker,
// and works on copies of the tables (reloader.go). replication.go has what a master adds.
//
// routes.go maps each request code to its handler. These parts are packages below internal, and none imports this one:
//
//   - consume: pulls, long polls, redirects, and the commits and queries of offsets
//   - admin: operators' requests about topics, groups, lag, resets, stored messages and running consumers
//   - routing: the registration with name servers, and the routes to other brokers
//   - counters: the counts, latencies and rates of sends and pulls
//   - live: the settings that requests read and operators can change; settings.go applies the changes
//
// Where to start for other requests: members.go (heartbeats), returns.go (retries and dead letters), reply.go (a reply
// is stored only after it has reached the requester), info.go (runtime info and configuration) and refusals.go (codes
// that are not served, with the reasons that docs/contributing/request-codes.md lists).
//
// A queue calls its watches under its own lock. They take only locks under which no queue is locked, such as that of
// a connection's long polls.
package broker

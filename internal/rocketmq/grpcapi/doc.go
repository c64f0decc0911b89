// Package grpcapi serves apache.rocketmq.v2.MessagingService, the protocol of RocketMQ 5's clients.
//
// It stores nothing and decides nothing. Each gRPC client gets a session, which is a remoting client on its behalf:
//
//	                                     ┌─ pipe ─▶ this node's broker or sidecar
//	client ─HTTP/2─▶ call ─▶ session ────┤
//	                                     └─ TCP ──▶ name servers and other brokers
//
// The session's connections have the client's address, and its requests are signed as the client's user. So access
// rules, rate limits, metrics and the lists of clients treat it like any other client. A connection is open only
// while it is in use, or registers a consumer. An idle producer has none: its look-ups and heartbeats go through a
// session that it shares with all clients of the same rights.
//
// Receipt handles and transaction ids have everything that a broker needs, and stay valid at any endpoint of the
// cluster. A session keeps only cached routes and the client's settings.
//
// The messages use protobuf-go-lite, which needs no reflection. Build with the tag grpcnotrace, as the Makefile does:
// package grpc's tracing imports html/template, which keeps the linker from dropping 5 MB of unused methods.
package grpcapi

package gateway

import (
	"net/http"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/net/wsstream"
	"github.com/sluicemq/sluice/internal/observe/metrics"
)

// A reason is a class of rejected handshakes.
type reason int

const (
	badRequest reason = iota
	unknownTarget
	unreachable
	overloaded
	refused // a certificate, a token, or another host without a login
	tooOld
)

var reasons = [...]struct {
	label  string
	status int
}{
	badRequest:    {"bad_request", http.StatusBadRequest},
	unknownTarget: {"unknown_target", http.StatusForbidden},
	unreachable:   {"unreachable", http.StatusBadGateway},
	overloaded:    {"overloaded", http.StatusServiceUnavailable},
	refused:       {"refused", http.StatusUnauthorized},
	tooOld:        {"too_old", http.StatusUpgradeRequired},
}

type counters struct {
	opened, denied atomic.Int64
	bytes          wsstream.Counts
	rejected       [len(reasons)]atomic.Int64
}

// Stats are a Server's statistics. All but Tunnels count from its start.
type Stats struct {
	Tunnels        int              `json:"tunnels"`
	Opened         int64            `json:"opened"`
	Rejected       map[string]int64 `json:"rejected"` // handshakes, by reason
	DeniedRequests int64            `json:"denied_requests"`
	ReceivedBytes  int64            `json:"received_bytes"`
	SentBytes      int64            `json:"sent_bytes"`
}

// Stats returns the current statistics.
func (s *Server) Stats() Stats {
	stats := Stats{
		Opened: s.opened.Load(), Rejected: map[string]int64{}, DeniedRequests: s.denied.Load(),
		ReceivedBytes: s.bytes.Received.Load(), SentBytes: s.bytes.Sent.Load(),
	}
	for i, r := range reasons {
		stats.Rejected[r.label] = s.rejected[i].Load()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	stats.Tunnels = s.tunnels
	return stats
}

// Collect writes the statistics as metrics.
func (s *Stats) Collect(out metrics.Series) {
	out.Count("gateway_tunnels", int64(s.Tunnels), "Open tunnels. Each is one connection of an edge to a broker or name server.")
	out.Count("gateway_tunnels_opened_total", s.Opened, "Tunnels opened. A steady rise shows that a proxy closes idle connections.")
	for _, r := range reasons {
		out.With("reason", r.label).Count("gateway_tunnels_rejected_total", s.Rejected[r.label],
			"Rejected handshakes: `bad_request`, `unknown_target`, `unreachable`, `overloaded`, `too_old` or `refused` (a token, an edge's certificate, or another host without a login).")
	}
	out.Count("gateway_requests_denied_total", s.DeniedRequests, "Requests of servers or operators, which the gateway does not pass on.")
	out.Count("gateway_received_bytes_total", s.ReceivedBytes, "Bytes from edges, after compression, without TLS and WebSocket framing.")
	out.Count("gateway_sent_bytes_total", s.SentBytes, "Bytes to edges, after compression, without TLS and WebSocket framing.")
}

package protocol

import (
	"strconv"
	"time"
)

// These ext fields of GetRouteInfoByTopic let a client follow a fail-over without polling. Apache's
// name server ignores them, and Sluice's sends them only in response to FieldMastersSeen.
const (
	// FieldMastersSeen, in a request, is 0 or the last FieldMastersVersion from that name server. The name
	// server holds the request while that version is current, for at most RouteHold. It then responds
	// with PollingTimeout and no route.
	FieldMastersSeen = "SLUICE_SEEN"
	// FieldMastersVersion changes whenever a replicated broker registers as a new master.
	FieldMastersVersion = "SLUICE_MASTERS"
	// FieldTerms is a JSON object with the term of each replicated broker in the route. With TopicNotExist it
	// has the replicated brokers that have just left the name server, and may come back with the topic.
	FieldTerms = "SLUICE_TERMS"
	// FieldEdgePair is present if the name server is a replicated sidecar, which names only itself
	// and holds no request.
	FieldEdgePair = "SLUICE_PAIR"
)

// RouteHold is the longest time for which a name server holds a route request.
const RouteHold = time.Minute

// RouteTerms is what a route response says about replicated brokers. It is zero from other servers.
type RouteTerms struct {
	Version  uint64           // see FieldMastersVersion
	Terms    map[string]int64 // see FieldTerms
	EdgePair bool             // see FieldEdgePair
}

// AddTo adds the fields to a response.
func (m RouteTerms) AddTo(response *Command) {
	if m.Version != 0 {
		response.AddField(FieldMastersVersion, strconv.FormatUint(m.Version, 10))
	}
	if len(m.Terms) > 0 {
		terms, _ := Marshal(m.Terms) // such a map always encodes
		response.AddField(FieldTerms, string(terms))
	}
	if m.EdgePair {
		response.AddField(FieldEdgePair, "true")
	}
}

// RouteTermsOf reads the fields of a response. A malformed one counts as absent.
func RouteTermsOf(response *Command) (m RouteTerms) {
	version, _ := response.Fields.Get(FieldMastersVersion)
	if n, err := strconv.ParseUint(string(version), 10, 64); err == nil {
		m.Version = n
	}
	if terms, ok := response.Fields.Get(FieldTerms); ok && Unmarshal(terms, &m.Terms) != nil {
		m.Terms = nil
	}
	_, m.EdgePair = response.Fields.Get(FieldEdgePair)
	return m
}

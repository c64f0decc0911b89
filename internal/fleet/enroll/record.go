package enroll

import (
	"crypto/ed25519"
	"errors"

	"github.com/sluicemq/sluice/protocol/cargo"
)

// A record is the content of a member's file.
type record struct {
	Edge  string `json:"edge"`
	Token string `json:"token,omitempty"` // the ID of the one that it has joined with

	Addresses []string `json:"addresses,omitempty"` // host:port of the core's gateways
	Empty     bool     `json:"empty,omitempty"`     // see CheckIn; until the first one
	// FormerEdges are the ids that admissions have replaced. The configuration may still name them.
	FormerEdges []string `json:"former_edges,omitempty"`

	// Revision counts the saves since the identity first was a pair's.
	Revision int64 `json:"revision,omitempty"`

	// These are empty until the edge has joined.
	Chain [][]byte           `json:"chain,omitempty"`
	Key   ed25519.PrivateKey `json:"key,omitempty"`

	// These keys have been offered to the core, which may have accepted them: in a join or an appeal, and to replace Key.
	JoinKey ed25519.PrivateKey `json:"join_key,omitempty"`
	NextKey ed25519.PrivateKey `json:"next_key,omitempty"`

	Refusal *Refusal `json:"refusal,omitempty"` // of the certificate, at the last attempt
}

func (r *record) joined() bool { return len(r.Chain) > 0 }

// needs reports whether the edge joins with a token. One that has joined takes only another token for its own id.
func (r *record) needs(t *Token) bool {
	return t != nil && (!r.joined() || t.Edge == r.Edge && t.ID() != r.Token)
}

func (r *record) check() error {
	incomplete := func(key ed25519.PrivateKey) bool { return key != nil && len(key) != ed25519.PrivateKeySize }
	if r.joined() && (len(r.Chain) < 2 || r.Key == nil) || incomplete(r.Key) || incomplete(r.JoinKey) || incomplete(r.NextKey) {
		return errors.New("it has an incomplete key or certificate")
	}
	_, err := parseChain(r.Chain)
	return errors.Join(err, cargo.CheckEdge(r.Edge))
}

package enroll

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"

	"github.com/sluicemq/sluice/protocol/cargo"
)

// An Identity is the content of an edge's certificate.
type Identity struct {
	Edge string `json:"edge"`
	// Send and Receive are the topics of its messages and of its downlinks: names, or prefixes that end with *.
	Send    []string `json:"send,omitempty"`
	Receive []string `json:"receive,omitempty"`
	Keeps   Keeps    `json:"keeps,omitzero"`
	// Rescues is the edge whose replaced disk this host has. It forwards under that id, and is Edge in all else.
	// It receives nothing; Receive only keeps it from sending commands.
	Rescues string `json:"rescues,omitempty"`

	// Enrollment identifies the join, by its first key. The hosts of a pair of f62e4ff each have their own.
	Enrollment string `json:"enrollment"`
	Token      string `json:"token"`      // the ID of the token that it has joined with
	Joined     int64  `json:"joined"`     // Unix milliseconds, by the core's clock
	Generation int64  `json:"generation"` // how often the key has been replaced

	Key       Fingerprint `json:"key,omitempty"`
	Authority Fingerprint `json:"authority,omitempty"` // that has signed the certificate

	Run Run `json:"run,omitempty"` // that presents the certificate; empty if it is unknown
}

// A Fingerprint is the SHA-256 of a public key, in base64.
type Fingerprint string

var encoding = base64.RawURLEncoding.Strict()

func fingerprintOf(key ed25519.PublicKey) Fingerprint {
	sum := sha256.Sum256(key)
	return Fingerprint(encoding.EncodeToString(sum[:]))
}

// keyOf returns the key of a certificate, or nil if it has another type.
func keyOf(cert *x509.Certificate) ed25519.PublicKey {
	key, _ := cert.PublicKey.(ed25519.PublicKey)
	return key
}

// shortID returns the first 96 bits of a hash in base64.
func shortID(hash string) string { return hash[:16] }

// uriScheme marks the subject alternative name that holds an Identity.
const uriScheme = "sluice"

// uri leaves out the run, and what the certificate shows elsewhere.
func (id Identity) uri() *url.URL {
	id.Key, id.Authority, id.Run = "", "", ""
	text, _ := json.Marshal(id) // strings and numbers cannot fail
	return &url.URL{Scheme: uriScheme, Opaque: encoding.EncodeToString(text)}
}

// IsEdge reports whether a client's certificates claim to be an edge's. It verifies nothing.
func IsEdge(chain []*x509.Certificate) bool {
	return len(chain) > 0 && len(chain[0].URIs) == 1 && chain[0].URIs[0].Scheme == uriScheme
}

// identityOf reads a chain that has been verified.
func identityOf(chain []*x509.Certificate) (*Identity, error) {
	if !IsEdge(chain) || len(chain) < 2 {
		return nil, errors.New("the certificate is not an edge's")
	}
	text, err := encoding.DecodeString(chain[0].URIs[0].Opaque)
	if err != nil {
		return nil, fmt.Errorf("invalid identity: %w", err)
	}
	id, err := ParseIdentity(text)
	if err != nil {
		return nil, err
	}
	id.Key, id.Authority = fingerprintOf(keyOf(chain[0])), fingerprintOf(keyOf(chain[1]))
	return id, nil
}

// ParseIdentity decodes the JSON form of an Identity.
func ParseIdentity(text []byte) (*Identity, error) {
	id := new(Identity)
	err := json.Unmarshal(text, id)
	if err == nil {
		err = cargo.CheckEdge(id.Edge)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid identity: %w", err)
	}
	return id, nil
}

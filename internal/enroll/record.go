package enroll

import (
	"crypto/ed25519"
	"errors"
	"os"
	"path/filepath"
	"syscall"

	"github.com/sluicemq/sluice/protocol/cargo"
)

// A record is the content of a member's file.
type record struct {
	Edge  string `json:"edge"`
	Token string `json:"token,omitempty"` // the ID of the one that it has joined with

	// These are empty until the edge has joined.
	Chain [][]byte           `json:"chain,omitempty"`
	Key   ed25519.PrivateKey `json:"key,omitempty"`
	Place place              `json:"place,omitzero"`

	// These keys have been offered to the core, which may have accepted them: in a join, and to replace Key.
	JoinKey ed25519.PrivateKey `json:"join_key,omitempty"`
	NextKey ed25519.PrivateKey `json:"next_key,omitempty"`

	Refusal *Refusal `json:"refusal,omitempty"` // of the certificate
}

func (r *record) joined() bool { return len(r.Chain) > 0 }

// needs reports whether the edge joins with a token. One that has joined takes only another token for its own id, as
// when its topics change.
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

// A place says where a directory is. It has nothing about the host, because some get a new name and machine id at
// each boot.
type place struct {
	Path  string `json:"path"`
	Inode uint64 `json:"inode"`
}

func placeOf(dir string) (p place) {
	p.Path, _ = filepath.Abs(dir) // an unknown path differs from all others
	if info, err := os.Stat(dir); err == nil {
		if stat, ok := info.Sys().(*syscall.Stat_t); ok {
			p.Inode = stat.Ino
		}
	}
	return p
}

// isCopyOf is false for a directory that has been renamed, mounted elsewhere, or restored where it was.
func (p place) isCopyOf(original place) bool {
	return p.Path != original.Path && p.Inode != original.Inode
}

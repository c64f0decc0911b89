package controller

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// A server is an entry of Raft's configuration. Its Raft id includes the id of its state directory, so a
// controller that has lost its state, and with it its votes, is a stranger to Raft.
type server struct {
	ID      string `json:"id"`
	Store   string `json:"store"`
	Address string `json:"address"`
	// Joining is true for a replacement that has no vote yet.
	Joining bool `json:"joining,omitempty"`
}

func (s server) raftID() raft.ServerID { return raft.ServerID(s.Store + "@" + s.ID) }

// raftAddress includes the store, because Raft gives the dialer nothing but an address.
func (s server) raftAddress() raft.ServerAddress {
	return raft.ServerAddress(s.Store + "@" + s.Address)
}

// splitStore undoes raftID and raftAddress.
func splitStore[T raft.ServerID | raft.ServerAddress](text T) (store, rest string) {
	store, rest, _ = strings.Cut(string(text), "@")
	return store, rest
}

// A configuration is a list of servers, sorted by id. An id occurs twice during a replacement.
type configuration []server

func configurationOf(c raft.Configuration) configuration {
	var servers configuration
	for _, s := range c.Servers {
		store, id := splitStore(s.ID)
		_, address := splitStore(s.Address)
		servers = append(servers, server{ID: id, Store: store, Address: address, Joining: s.Suffrage != raft.Voter})
	}
	slices.SortStableFunc(servers, func(a, b server) int { return strings.Compare(a.ID, b.ID) })
	return servers
}

func (c configuration) raft() raft.Configuration {
	var servers []raft.Server
	for _, s := range c {
		servers = append(servers, raft.Server{ID: s.raftID(), Address: s.raftAddress()})
	}
	return raft.Configuration{Servers: servers}
}

// clusterID names the cluster that these servers found. Concurrent and repeated calls of Init agree on it.
func (c configuration) clusterID() string {
	var text []byte
	for _, s := range c {
		text = fmt.Appendf(text, "%q%q%q", s.ID, s.Store, s.Address)
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// hasVoter reports whether the server with this state directory has a vote.
func (c configuration) hasVoter(store string) bool {
	return slices.ContainsFunc(c, func(s server) bool { return s.Store == store && !s.Joining })
}

// withID returns the servers that have this id, oldest first.
func (c configuration) withID(id string) configuration {
	return slices.DeleteFunc(slices.Clone(c), func(s server) bool { return s.ID != id })
}

// latest returns the newest server of each id.
func (c configuration) latest() configuration {
	var servers configuration
	for i, s := range c {
		if i+1 == len(c) || c[i+1].ID != s.ID {
			servers = append(servers, s)
		}
	}
	return servers
}

func (c configuration) peers() []Peer {
	var peers []Peer
	for _, s := range c.latest() {
		peers = append(peers, Peer{s.ID, s.Address})
	}
	return peers
}

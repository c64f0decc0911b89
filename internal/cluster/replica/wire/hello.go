package wire

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// Version is the version of the protocol. Replicas of different versions reject each other.
const Version = 1

// Revision counts the compatible additions to the protocol. A replica neither follows nor serves a peer without any.
const Revision = 1

// Limits of a Hello.
const (
	MaxEpochs    = 1024
	MaxPeers     = 32
	maxHelloSize = 256 << 10
)

// An Epoch is one run of one master. It wrote the log from Start to the next epoch's Start.
type Epoch struct {
	Number int64  `json:"number"`
	ID     string `json:"id"` // random, because two masters may choose the same number
	Start  int64  `json:"start"`
}

// A Peer is a replica and the address of its replication port.
type Peer struct {
	ID      int64  `json:"id"`
	Address string `json:"address"`
}

// A Hello describes its sender.
type Hello struct {
	Version  int    `json:"version"`
	Revision int    `json:"revision,omitempty"`
	Group    string `json:"group"`
	Peer
	// Store is a random id of the sender's copy. It tells a reconnecting slave from another one with the same ID.
	Store string `json:"store"`
	// Match has the settings that must be equal.
	Match map[string]string `json:"match"`

	// Master is true if the sender is a master, and Follow if it asks for the stream.
	Master bool `json:"master,omitempty"`
	Follow bool `json:"follow,omitempty"`
	// RelayFor is the address of a client whose requests the sender asks to relay; see Relaying.
	RelayFor netip.AddrPort `json:"relay_for,omitzero"`
	// Repair is true if the sender is about to send Fetch frames.
	Repair bool `json:"repair,omitempty"`
	// Connected is true while the sender is a slave that gets a master's stream.
	Connected bool `json:"connected,omitempty"`

	// Term is that of the sender's log, and LatestTerm the highest that it has heard of.
	Term       int64   `json:"term"`
	LatestTerm int64   `json:"latest_term"`
	Epochs     []Epoch `json:"epochs"`
	// Start and End are the log's bounds.
	Start int64 `json:"start"`
	End   int64 `json:"end"`
	// Incomplete is true while the sender has only a part of its master's store.
	Incomplete bool `json:"incomplete,omitempty"`
	// Led is true if the sender wrote the last epoch. InSync then lists the slaves that have all that it committed.
	Led    bool    `json:"led,omitempty"`
	InSync []int64 `json:"in_sync,omitempty"`
}

// SendHello sends h with this Version and Revision.
func (c *Conn) SendHello(h Hello) error {
	h.Version, h.Revision = Version, Revision
	return SendJSON(c, Greeting, h)
}

// ReceiveHello returns the peer's Hello, if it is well formed.
func (c *Conn) ReceiveHello() (Hello, error) {
	f, err := c.Expect(Greeting, maxHelloSize)
	if err != nil {
		return Hello{}, err
	}
	return decodeHello(f)
}

func decodeHello(f Frame) (Hello, error) {
	h, err := DecodeJSON[Hello](f)
	switch {
	case err != nil:
		return h, err
	case h.Version != Version:
		return h, fmt.Errorf("replication protocol versions differ: %d and %d", Version, h.Version)
	case h.ID < 0 || h.Start < 0 || h.End < h.Start || h.Term < 0 || h.LatestTerm < h.Term || h.LatestTerm > 1<<53:
		return h, errors.New("the peer's id, term or log range is impossible")
	case len(h.Address) > 300 || len(h.Epochs) > MaxEpochs || !ordered(h.Epochs):
		return h, errors.New("the peer's address or epochs are impossible")
	}
	return h, nil
}

func ordered(epochs []Epoch) bool {
	var start int64
	return !slices.ContainsFunc(epochs, func(e Epoch) bool {
		back := e.Start < start
		start = e.Start
		return back
	})
}

// SharedEnd returns the log offset before which two replicas have the same records. It returns false
// if they share no epoch.
func SharedEnd(a, b *Hello) (int64, bool) {
	for i, epoch := range slices.Backward(a.Epochs) {
		if j := slices.Index(b.Epochs, epoch); j >= 0 {
			return min(a.epochEnd(i), b.epochEnd(j)), true
		}
	}
	return 0, false
}

func (h *Hello) epochEnd(i int) int64 {
	if i+1 < len(h.Epochs) {
		return min(h.Epochs[i+1].Start, h.End)
	}
	return h.End
}

package controller

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/sockets"
)

const (
	defaultTimeout = 3 * time.Second
	// minTimeout keeps the derived timeouts above Raft's own minimum.
	minTimeout  = 50 * time.Millisecond
	maxIDLength = 255
	maxVoters   = 9
)

// A Peer is a voter and the address of its peer port.
type Peer struct{ ID, Address string }

// String returns the form that controller.peers has.
func (p Peer) String() string { return p.ID + "=" + p.Address }

// Options configure a Controller.
type Options struct {
	// ID names this voter.
	ID string
	// Dir is the state directory. It is created if it is missing.
	Dir string
	// Listen is the address of the peer port. Advertise is where others reach it; an entry in Peers takes precedence.
	Listen, Advertise string
	// Peers are all voters, including this one. Without any, the controller is the only voter and initializes itself.
	Peers []Peer
	// Bootstrap makes Init and Replace automatic. The Peers form a cluster once all of them respond and none has
	// state, and the Raft leader takes back a voter that has lost its state.
	Bootstrap bool
	// PromotedByHand, if not nil, reports whether an operator has made this host's replica the master since the last
	// election. With Bootstrap, the voter then gives up a cluster that all others have lost. Run calls it.
	PromotedByHand func() bool
	// ManualMaster says that this host is configured as the master, as it is for a restore. With Bootstrap, the state
	// of another voter is then erased instead of failing Open, because the backup may be another host's.
	ManualMaster bool
	// AdminAddress is the advertised address of the admin port. The other controllers learn it.
	AdminAddress string
	// Secrets protect the peer port. Without one, it serves loopback only.
	Secrets [][]byte
	// Timeout is the silence after which a replica is lost. Raft's timeouts are fractions of it. The default is 3 s.
	Timeout time.Duration
	Network sockets.Network
	Logger  *slog.Logger
	// Memory, if not nil, holds the state instead of Dir.
	Memory *MemoryState
}

func (o Options) withDefaults() Options {
	o.Timeout = cmp.Or(o.Timeout, defaultTimeout)
	o.Network = sockets.OrSystem(o.Network)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Peers = slices.SortedFunc(slices.Values(o.Peers), func(a, b Peer) int { return strings.Compare(a.ID, b.ID) })
	return o
}

func (o *Options) check() error {
	switch {
	case o.ID == "" || len(o.ID) > maxIDLength:
		return fmt.Errorf("controller.id needs 1 to %d bytes", maxIDLength)
	case o.Dir == "" && o.Memory == nil:
		return errors.New("the controller needs a state directory")
	case o.Timeout < minTimeout:
		return fmt.Errorf("controller.timeout must be at least %v", minTimeout)
	case len(o.Peers) > maxVoters:
		return fmt.Errorf("controller.peers has %d voters; the limit is %d", len(o.Peers), maxVoters)
	case len(o.Peers) > 0 && o.peerAddress(o.ID) == "":
		return fmt.Errorf("controller.peers has no address for this controller, %q", o.ID)
	}
	for i, p := range o.Peers {
		if _, _, err := net.SplitHostPort(p.Address); err != nil || p.ID == "" {
			return fmt.Errorf("controller.peers: %q is not id=host:port", p)
		}
		if slices.ContainsFunc(o.Peers[:i], func(q Peer) bool { return q.ID == p.ID || q.Address == p.Address }) {
			return fmt.Errorf("controller.peers: %q repeats an id or an address", p)
		}
	}
	return nil
}

// peerAddress returns the configured address of a voter, or "".
func (o *Options) peerAddress(id string) string {
	if i := slices.IndexFunc(o.Peers, func(p Peer) bool { return p.ID == id }); i >= 0 {
		return o.Peers[i].Address
	}
	return ""
}

// callTimeout bounds a request to another controller that involves no disk.
func (o *Options) callTimeout() time.Duration { return o.Timeout / 2 }

// pollInterval is the time between two checks of a condition that nothing signals.
func (o *Options) pollInterval() time.Duration { return o.Timeout / 100 }

// changeTimeout bounds Init and Replace.
func (o *Options) changeTimeout() time.Duration { return max(4*o.Timeout, 10*time.Second) }

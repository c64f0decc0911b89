package replica

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Role is a replica's part in its group.
type Role string

// The roles.
const (
	Master Role = "master"
	Slave  Role = "slave"
	// Auto can only be configured. The controllers then decide which of the other two is in force.
	Auto Role = "auto"
)

// Settings are the options that can change while a replica runs.
type Settings struct {
	// Role is the configured role. A promotion or demotion overrides it until it changes.
	Role Role
	// Master is the replication address at which a slave looks for its master first. It may be empty.
	Master string
	// MinInSync is the number of replicas, the master included, that must have a record before it is committed.
	MinInSync int
}

// Options configure a Replica.
type Options struct {
	Settings

	// Group names the replicas of one store. ID is unique among them.
	Group string
	ID    int64
	// Listen is the address of the replication port. Advertise is the address at which peers reach it;
	// empty means the bound address, and port 0 the bound port.
	Listen, Advertise string
	// Secrets authenticate and encrypt the connections between replicas; see ParseSecret. Without them,
	// only peers on loopback are accepted.
	Secrets [][]byte
	// Async keeps all slaves out of the in-sync set, so that the master never waits for them.
	Async bool
	// MaxLag is how long a slave may leave data unacknowledged before it leaves the in-sync set.
	MaxLag time.Duration
	// Match has the settings that must be equal on all replicas, by configuration key.
	Match map[string]string
	// Profile (may be nil) returns the current settings that should be equal, but need not be. It returns
	// the same pointer until they change, and must not block.
	Profile func() *Profile

	// Controllers are the peer addresses of all controllers. The role Auto needs them.
	Controllers []string
	// Declared are the IDs of all replicas, if the configuration lists them. The first election waits for them.
	Declared []int64
	// Cluster and Client are a broker's cluster name and advertised address, for the controllers' admin tools.
	Cluster, Client string

	// FollowApache makes a slave speak Apache RocketMQ's protocol to its master, with requests signed by Signer.
	FollowApache bool
	Signer       *signature.Signer
	// ApacheSlaves are the addresses from which a master accepts Apache RocketMQ's slaves.
	ApacheSlaves []netip.Prefix

	// Store configures the spool. The replica sets its Role and wraps its FS.
	Store spool.Options
	// Verifiers prove the state files that are not JSON.
	Verifiers state.Verifiers
	// NewService builds the broker or sidecar of a master, and NewStandby the read-only part that runs
	// at all other times. The previous part has stopped before either is called. The first call of
	// NewStandby is made by Open; later calls come from Run, which ends with their error.
	NewService func(Store) (Service, error)
	NewStandby func(Store) (Standby, error)
	// CheckService (may be nil) returns why NewService must not be called yet. The master waits, and serves its slaves.
	CheckService func() error
	// Lockout (may be nil) ranks this replica in its current role for elections. It must not block.
	Lockout func(Role) election.Lockout

	Network sockets.Network // nil: the operating system's
	Logger  *slog.Logger    // nil discards the log
}

// A Store is what a service or a standby is built on. The replica runs and closes the spool.
type Store struct {
	Spool *spool.Spool
	// FS holds the state files. A service's syncs return once the in-sync slaves have the change.
	FS segment.FS
	// Term counts the promotions of the group. A deposed master has a lower term than its successor.
	Term int64
	// Address is the advertised address of the replication port.
	Address string
	// SeeksSlaves is true for the standby of a master that needs slaves and knows none. They cannot connect
	// unless they are told its address.
	SeeksSlaves bool
	// Barrier returns nil once the in-sync slaves, or the controllers, have confirmed that this replica was the
	// master after the call began. It is nil for a standby.
	Barrier func() error
	// Relayed accepts the clients that slaves relay with DialMaster. It is nil for a standby.
	Relayed net.Listener
}

// A Service is the writable broker or sidecar of a master.
type Service interface {
	// Run serves until ctx ends, and releases the service. It is always called, once.
	Run(ctx context.Context) error
	// MergeCommits takes over the result of a slave's Standby.Commits. It may be called before Run.
	MergeCommits(commits []byte) error
}

// A Standby serves what is possible without changing the replicated store.
type Standby interface {
	// Run serves until ctx ends, and releases the standby. It is always called, once, but its context
	// may have ended already.
	Run(ctx context.Context) error
	// StateChanged reports that a mirrored file has changed; name is a slash-separated path in the
	// store. The master's save waits for it, so it may wait only for the local disk.
	StateChanged(name string)
	// Commits returns the consumer offsets that the standby accepted and the master lacks, or nil.
	Commits() []byte
}

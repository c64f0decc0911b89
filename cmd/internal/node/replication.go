package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/text/textfile"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/spool"
)

// replication connects a node to the replica that owns its store. The replica builds the broker or sidecar
// through it, again after each role change.
type replication struct {
	node    *Node
	replica *replica.Replica
	standby *sidecar.Standby // nil unless the sidecar's store is replicated

	// config is what the next service is built from. Node.Config cannot be used for that: it waits for
	// a reload, which may wait for a role change.
	config atomic.Pointer[configs.Config]
	// lastProfile caches what profile has made of config.
	lastProfile atomic.Pointer[configProfile]

	// changing is held while a service is built, reconfigured or released. Its holder may wait for slaves.
	changing longlock.Mutex
	applied  *configs.Config // what the running parts have; guarded by changing
}

// A replicatedRole builds the parts of a broker or a sidecar for a replica.
type replicatedRole interface {
	newService(*configs.Config, replica.Store) (replica.Service, error)
	newStandby(*configs.Config, replica.Store) (replica.Standby, error)
	// close releases what outlives those parts.
	close() error
}

// replicates reports whether c replicates the store of a role.
func replicates(c *configs.Config, role string) bool {
	replicated, _, ok := c.Replicated()
	return ok && replicated == role
}

// elected reports whether controllers choose the master of the replicated store.
func elected(c *configs.Config) bool {
	_, section, _ := c.Replicated()
	return section.Role == configs.ReplicationAuto
}

func (n *Node) newReplication(c *configs.Config) *replication {
	n.replication = &replication{node: n, applied: c}
	n.replication.config.Store(c)
	return n.replication
}

// open opens the replica on a store. The node's Run closes role after it.
func (r *replication) open(c *configs.Config, store spool.Options, role replicatedRole) error {
	n := r.node
	name, section, _ := c.Replicated()
	secrets, err := readPeerSecrets(c)
	if err != nil {
		return err
	}
	var cluster, client string
	if name == configs.RoleBroker {
		cluster, client = c.Broker.Cluster, cmp.Or(c.Broker.Advertise, n.Addr(Broker))
	}
	store.Logger, store.FS, store.Clock = n.log.With("store", name), n.options.FS, n.clock
	o := replica.Options{
		Settings: replicaSettings(c), Group: section.Group, ID: section.ID, Listen: section.Listen, Advertise: section.Advertise,
		Secrets: secrets, Async: section.Ack == configs.AckAsync, MaxLag: time.Duration(section.MaxLag), Match: matchedSettings(c, name),
		FollowApache: section.Protocol == configs.ProtocolRocketMQ, Signer: n.auth.signer, ApacheSlaves: section.ClassicPrefixes(),
		Controllers: n.controllersOf(c, section), Declared: c.DeclaredReplicas(), Cluster: cluster, Client: client, Profile: r.profile,
		Store: store, Verifiers: stateVerifiers,
		NewService: func(s replica.Store) (replica.Service, error) { return r.newService(role, s) },
		NewStandby: func(s replica.Store) (replica.Standby, error) { return r.newStandby(role, s) },
		Network:    n.options.Network, Logger: n.log.With("replica", section.Group),
	}
	if s, ok := role.(*replicatedSidecar); ok {
		o.CheckService, o.Lockout = s.refreshIdentity, s.lockout
	}
	if r.replica, err = replica.Open(o); err != nil {
		return err
	}
	n.closers = append(n.closers, r.replica.Close)
	r.replica.Mount(&n.routes)
	n.monitor.Sources.Replica = r.status
	n.addListener(Replication, r.replica.Addr())
	// Not a dependency: its broker unregisters from the node's own name server.
	n.supervisor.add(name, func(ctx context.Context) error {
		err := r.replica.Run(ctx)
		return errors.Join(err, role.close())
	})
	return nil
}

func (r *replication) status() replica.Status { return r.replica.Status() }

func replicaSettings(c *configs.Config) replica.Settings {
	_, section, _ := c.Replicated()
	return replica.Settings{Role: replica.Role(section.Role), Master: section.Master, MinInSync: int(section.MinInSync)}
}

// matchedSettings returns the settings that decide what stored records and state files mean.
func matchedSettings(c *configs.Config, role string) map[string]string {
	match := map[string]string{"roles": role}
	store, levels := c.Broker.Store, c.Broker.DelayLevels
	if role == configs.RoleBroker {
		match["broker.name"] = c.Broker.Name
		match["broker.light_queues"] = strconv.FormatBool(c.Broker.LightQueues)
	} else {
		store, levels = c.Sidecar.Store, c.Sidecar.DelayLevels
		match["sidecar.edge_id"] = c.Sidecar.EdgeID
	}
	match[role+".store.record_crc"] = strconv.FormatBool(store.RecordCRC)
	match[role+".delay_levels"] = strings.Join(strings.Fields(levels), " ")
	return match
}

func readPeerSecrets(c *configs.Config) (secrets [][]byte, err error) {
	if c.Access.PeerSecretFile == "" {
		return nil, nil
	}
	text, err := textfile.Read(c.Access.PeerSecretFile)
	if err == nil {
		secrets, err = replica.ParseSecret(text)
	}
	if err != nil {
		return nil, fmt.Errorf("access.peer_secret_file: %w", err)
	}
	return secrets, nil
}

// newService builds the service of a master, and makes the user table writable until that has stopped.
func (r *replication) newService(role replicatedRole, store replica.Store) (replica.Service, error) {
	r.changing.Lock()
	defer r.changing.Unlock()
	if err := r.node.auth.control.Lead(store.FS); err != nil {
		return nil, fmt.Errorf("access: %w", err)
	}
	c := r.config.Load()
	service, err := role.newService(c, store)
	if err != nil {
		r.followUsers()
		return nil, err
	}
	if r.standby != nil || !c.Has(configs.RoleSidecar) { // an unreplicated sidecar beside a broker keeps what it has
		r.applied = c
	}
	return afterRun(service, func() {
		r.changing.Lock() // a reload may still be using the store
		defer r.changing.Unlock()
		r.followUsers()
	}), nil
}

// A wrappedService is a service with a replacement for its Run method.
type wrappedService struct {
	replica.Service
	run func(context.Context) error
}

func (s wrappedService) Run(ctx context.Context) error { return s.run(ctx) }

// afterRun returns a service that calls stopped when s has stopped.
func afterRun(s replica.Service, stopped func()) replica.Service {
	return wrappedService{s, func(ctx context.Context) error {
		err := s.Run(ctx)
		stopped()
		return err
	}}
}

func (r *replication) newStandby(role replicatedRole, store replica.Store) (replica.Standby, error) {
	r.followUsers()
	standby, err := role.newStandby(r.config.Load(), store)
	if err != nil {
		return nil, err
	}
	return userFollower{standby, r, wake.NewSignal()}, nil
}

func (r *replication) followUsers() { r.logStaleUsers(r.node.auth.control.Follow()) }

func (r *replication) logStaleUsers(err error) {
	if err != nil {
		r.node.log.Error("cannot load the replicated users; keeping the previous ones", "err", err)
	}
}

// A userFollower is a standby that also reloads the user table when the master has changed it.
type userFollower struct {
	replica.Standby
	replication *replication
	enrolled    wake.Signal
}

// StateChanged puts users into force before the master responds to their change. A client gives up after a rejection,
// and may come to any host.
func (f userFollower) StateChanged(name string) {
	if strings.HasPrefix(name, "config/"+access.FileName) {
		f.replication.logStaleUsers(f.replication.node.auth.control.FollowUsers())
	}
	if strings.HasPrefix(name, "config/"+access.EnrollmentsFile) {
		f.enrolled.Notify()
	}
	f.Standby.StateChanged(name)
}

func (f userFollower) Run(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- f.Standby.Run(ctx) }()
	for {
		select {
		case <-f.enrolled:
			if err := f.replication.node.auth.control.FollowEnrollments(); err != nil {
				f.replication.node.log.Error("cannot load the replicated enrollments; keeping the previous ones", "err", err)
			}
			wake.Sleep(ctx, 200*time.Millisecond) // the table is large, and each join changes it
		case err := <-done:
			return err
		}
	}
}

// replicatedUsers returns the user table of a node that replicates the store of a role. The users that
// the node had without replication are moved into that store when it first serves as master.
func (n *Node) replicatedUsers(c *configs.Config, role string, o access.Options) (*access.Control, error) {
	dir := filepath.Join(StoreDir(c, role), "config")
	_, former := userTableDir(c)
	if former == dir {
		former = ""
	}
	o.FS = n.options.FS
	o.Behind = func() bool {
		r := n.Replica()
		return r == nil || r.Status().State != replica.Following
	}
	return access.NewReplicated(dir, former, o)
}

// Replica returns the replica that owns the node's store, or nil without replication.
func (n *Node) Replica() *replica.Replica {
	if n.replication == nil {
		return nil
	}
	return n.replication.replica
}

// Started returns a channel that is closed once the running node has taken up its first role: it serves,
// it is a slave, or it is a master that waits for slaves. It does not wait for an election.
// Without replication it is closed from the start.
func (n *Node) Started() <-chan struct{} {
	if n.replication != nil {
		return n.replication.replica.Started()
	}
	started := make(chan struct{})
	close(started)
	return started
}

package configs

import (
	"cmp"
	"net"
	"net/netip"
)

// The values of the keys named replication.role.
const (
	ReplicationNone   = "none"
	ReplicationMaster = "master"
	ReplicationSlave  = "slave"
	ReplicationAuto   = "auto" // the controllers elect the master
)

// The values of the keys named replication.ack.
const (
	AckSync  = "sync"  // the in-sync slaves have a message before it is acknowledged
	AckAsync = "async" // the master never waits for a slave
)

// The values of broker.replication.protocol.
const (
	ProtocolSluice   = "sluice"
	ProtocolRocketMQ = "rocketmq" // Apache RocketMQ's classic HA protocol
)

// fallbackStandbyID is the broker ID of a master that is not serving and has no other ID than 0.
const fallbackStandbyID = 1000

// Replication configures the copying of a store from a master to its slaves.
type Replication struct {
	// This node's role in its group. With `auto`, the controllers elect the master. A reload can only switch between `master` and `slave`.
	Role string `koanf:"role" default:"none" oneof:"none,master,slave,auto" reload:"live" explicit:"write master, slave or auto"`
	// Name that all nodes of the group share. Defaults to `broker.name`. A sidecar's defaults to its `edge_id` with the
	// role `auto`, and otherwise to `sidecar`.
	Group string `koanf:"group"`
	// This node's number, unique in the group. A broker's defaults to `broker.id`, and must be above 0 on a slave and with `auto`.
	ID int64 `koanf:"id"`
	// Listen address for the other nodes of the group.
	Listen string `koanf:"listen"`
	// Address given to the other nodes. Defaults to `listen`; if that is a wildcard, to its port on the host that is
	// advertised to RocketMQ clients.
	Advertise string `koanf:"advertise"`
	// Replication address of the master, used while this node is a slave. Without it, a broker asks its name servers.
	Master string `koanf:"master" reload:"live" explicit:"keep it, or write '' to clear it"`
	// Whether the master waits for its in-sync slaves before it acknowledges a message.
	Ack string `koanf:"ack" default:"sync" oneof:"sync,async"`
	// Number of in-sync nodes, including the master, below which sends are rejected.
	MinInSync int64 `koanf:"min_in_sync" default:"1" range:"1,16" reload:"live" explicit:"write 1 to let the master acknowledge alone"`
	// Time without an acknowledgement after which a slave leaves the in-sync set.
	MaxLag Duration `koanf:"max_lag" default:"3s" range:"10ms,1h"`
	// Brokers only: the protocol that a slave speaks to its master. `rocketmq` follows an Apache RocketMQ master.
	Protocol string `koanf:"protocol" default:"sluice" oneof:"sluice,rocketmq"`
	// Brokers only: addresses or CIDR ranges from which Apache RocketMQ slaves may connect, without authentication or
	// encryption.
	ClassicAllow []string `koanf:"classic_allow"`
	// Peer addresses of all controllers, for `role: auto`. Defaults to those in `controller.peers`, or to this process's own
	// controller.
	Controllers []string `koanf:"controllers"`
}

func (r *Replication) enabled() bool {
	return r.Role == ReplicationMaster || r.Role == ReplicationSlave || r.Role == ReplicationAuto
}

// ClassicPrefixes returns ClassicAllow as ranges. It omits invalid entries, which Validate reports.
func (r *Replication) ClassicPrefixes() []netip.Prefix {
	var prefixes []netip.Prefix
	for _, entry := range r.ClassicAllow {
		if prefix, err := parseAddressRange(entry); err == nil {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}

// parseAddressRange parses a CIDR range or a single IP address.
func parseAddressRange(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		return address.Unmap().Prefix(address.Unmap().BitLen())
	}
	prefix, err := netip.ParsePrefix(text)
	return prefix.Masked(), err
}

// storeRoles are the roles that have a store, and so a replication section.
var storeRoles = []string{RoleBroker, RoleSidecar}

// replication returns the section of one of storeRoles, as written.
func (c *Config) replication(role string) *Replication {
	if role == RoleBroker {
		return &c.Broker.Replication
	}
	return &c.Sidecar.Replication
}

// flushMode returns the flush key of one of storeRoles.
func (c *Config) flushMode(role string) string {
	if role == RoleBroker {
		return c.Broker.Flush
	}
	return c.Sidecar.Flush
}

// Replicated returns the role whose store this process replicates, RoleBroker or RoleSidecar, and
// its settings with the defaults of Group, ID and Controllers filled in. Advertise is empty only if the bound
// listen address can be given to other nodes; its port 0 means the bound port. ok is false if the process replicates nothing.
func (c *Config) Replicated() (role string, r Replication, ok bool) {
	for _, role := range storeRoles {
		if c.Has(role) && c.replication(role).enabled() {
			return role, c.resolvedReplication(role), true
		}
	}
	return "", Replication{}, false
}

func (c *Config) resolvedReplication(role string) Replication {
	r := *c.replication(role)
	group, clientAddress := RoleSidecar, c.Sidecar.Doors.RocketMQ.Advertise
	if role == RoleBroker {
		group, clientAddress = c.Broker.Name, cmp.Or(c.Broker.Advertise, c.Broker.Listen)
		r.ID = cmp.Or(r.ID, c.Broker.ID)
	} else if r.Role == ReplicationAuto { // controllers tell groups apart by name only
		group = cmp.Or(c.Sidecar.EdgeID, group)
	}
	r.Group = cmp.Or(r.Group, group)
	if r.Role == ReplicationAuto && len(r.Controllers) == 0 {
		r.Controllers = c.defaultControllers()
	}
	if host, port, _ := net.SplitHostPort(r.Listen); r.Advertise == "" && unspecified(host) {
		clientHost, _, _ := net.SplitHostPort(clientAddress)
		if clientHost != "" && !unspecified(clientHost) {
			r.Advertise = net.JoinHostPort(clientHost, port)
		}
	}
	return r
}

// StandbyID returns the ID under which a replicated broker registers while it is not the serving
// master: the first of broker.id, broker.replication.id and 1000 that is above 0.
func (b *Broker) StandbyID() int64 { return cmp.Or(b.ID, b.Replication.ID, fallbackStandbyID) }

package configs

import (
	"fmt"
	"net"
	"slices"
	"strconv"
)

// declaredOrigin is the origin of a default that follows from the declaration.
var declaredOrigin = Origin{Source: FromDefault, Name: "default in this cluster"}

// clusterDefaults derives the defaults of one host from the cluster section.
type clusterDefaults struct {
	c       *Config
	hosts   []clusterHost
	self    clusterHost
	machine *machine
}

// applyCluster replaces the defaults that follow from the cluster section. m is nil for this machine.
func (c *Config) applyCluster(m *machine, outside bool) error {
	k := &checker{c: c}
	if !c.Cluster.Declared() {
		if c.Cluster.Witness+c.Cluster.Self != "" {
			k.failf("cluster", "has no members")
		}
		return k.problems.err()
	}
	d := &clusterDefaults{c: c, hosts: k.clusterHosts(), machine: m}
	if len(k.problems) > 0 {
		return k.problems.err()
	}
	if m == nil {
		d.machine = thisMachine()
	}
	if d.self = k.clusterSelf(d.hosts, d.machine, outside); len(k.problems) > 0 {
		return k.problems.err()
	}
	d.roles()
	d.controller()
	switch {
	case d.self.witness:
	case c.Has(RoleBroker):
		d.broker()
	case c.Has(RoleSidecar):
		d.sidecar()
	default:
		k.failf("roles", "want broker or sidecar, because %s is in %s", d.self.name, membersKey)
	}
	if c.Cluster.Self == "" {
		c.Cluster.Self, c.origins[selfKey] = d.self.name, declaredOrigin
	}
	return k.problems.err()
}

// derive sets a key that no source has given.
func derive[T any](c *Config, key string, field *T, value T) {
	if !c.given(key) {
		*field, c.origins[key] = value, declaredOrigin
	}
}

// address returns where others reach a listener of h. Unless h has its own ports, that is on the port of listen.
func (h clusterHost) address(distance int, listen string) string {
	_, port, _ := net.SplitHostPort(listen)
	if h.port != 0 {
		port = strconv.Itoa(h.port + distance)
	}
	return net.JoinHostPort(h.host, port)
}

// listen derives the address of a listener that is bound to host, and returns the address to advertise. That is
// empty if the listener's key names one interface.
func (d *clusterDefaults) listen(key string, field *string, host string, distance int) (advertise string) {
	if given, _, _ := net.SplitHostPort(*field); d.c.given(key) && !unspecified(given) {
		return ""
	}
	advertise = d.self.address(distance, *field)
	_, port, _ := net.SplitHostPort(advertise)
	derive(d.c, key, field, net.JoinHostPort(host, port))
	return advertise
}

// bindHost returns the host to listen on. Members that share a machine must not take each other's addresses.
func (d *clusterDefaults) bindHost() string {
	if isLoopback(net.JoinHostPort(d.self.host, "0")) {
		return d.self.host
	}
	return "0.0.0.0"
}

// roles treats the roles of the shared file as those of the members.
func (d *clusterDefaults) roles() {
	c := d.c
	upstreams, _ := c.firstBelow("sidecar.upstreams")
	switch {
	case d.self.witness && c.Origin("roles").Source <= FromFile:
		c.Roles, c.origins["roles"] = nil, declaredOrigin
	case upstreams.Source != FromDefault:
		derive(c, "roles", &c.Roles, []string{RoleSidecar})
	default:
		derive(c, "roles", &c.Roles, []string{RoleNamesrv, RoleBroker})
	}
	if !c.Has(RoleController) {
		c.Roles = append(c.Roles, RoleController)
	}
}

func (d *clusterDefaults) controller() {
	c, section := d.c, &d.c.Controller
	var peers []string
	for _, h := range d.hosts {
		peers = append(peers, h.name+"="+h.address(controllerPort, section.PeerListen))
	}
	derive(c, "controller.id", &section.ID, d.self.name)
	derive(c, "controller.peers", &section.Peers, peers)
	derive(c, "controller.listen", &section.Listen, "")
	d.listen("controller.peer_listen", &section.PeerListen, d.bindHost(), controllerPort)
}

func (d *clusterDefaults) broker() {
	c, b := d.c, &d.c.Broker
	if c.Has(RoleNamesrv) {
		var nameServers []string
		for _, h := range d.members() {
			nameServers = append(nameServers, h.address(firstPort, c.Namesrv.Listen))
		}
		derive(c, "broker.namesrv", &b.Namesrv, nameServers)
		d.listen("namesrv.listen", &c.Namesrv.Listen, d.bindHost(), firstPort)
	}
	derive(c, "broker.advertise", &b.Advertise, d.listen("broker.listen", &b.Listen, d.bindHost(), secondPort))
	derive(c, "broker.vip_channel", &b.VIPChannel, d.self.port == 0)
	derive(c, "broker.flush", &b.Flush, FlushSync)
	d.replication(RoleBroker)
}

func (d *clusterDefaults) sidecar() {
	const rocketMQ = "sidecar.inputs.rocketmq."
	c, inputs := d.c, &d.c.Sidecar.Doors
	host := d.bindHost()
	if d.machine.hasAddressOf(d.self) { // inputs have no secret, and an edge host may have a public interface
		host = d.self.host
	}
	if inputs.RocketMQ.Listen != "" {
		derive(c, rocketMQ+"advertise", &inputs.RocketMQ.Advertise, d.listen(rocketMQ+"listen", &inputs.RocketMQ.Listen, host, firstPort))
		derive(c, rocketMQ+"vip_channel", &inputs.RocketMQ.VIPChannel, d.self.port == 0)
	}
	d.listen("sidecar.inputs.http.listen", &inputs.HTTP.Listen, host, secondPort)
	d.replication(RoleSidecar)
}

func (d *clusterDefaults) members() []clusterHost {
	return slices.DeleteFunc(slices.Clone(d.hosts), func(h clusterHost) bool { return h.witness })
}

func (d *clusterDefaults) replication(role string) {
	c, r, at := d.c, d.c.replication(role), role+".replication."
	derive(c, at+"role", &r.Role, ReplicationAuto)
	derive(c, at+"id", &r.ID, d.self.id)
	derive(c, at+"advertise", &r.Advertise, d.listen(at+"listen", &r.Listen, d.bindHost(), replicationPort))
	derive(c, at+"min_in_sync", &r.MinInSync, int64(len(d.members())+1)/2)
	if r.Role != ReplicationAuto {
		c.note(at+"role", membersKey, "is "+r.Role+", so this member takes no part in the cluster's elections")
	}
	if r.ID != d.self.id {
		c.note(at+"id", membersKey, fmt.Sprintf("differs from this member's ID %d, for which a first election on the other hosts waits; write %s/%d=HOST in %s instead",
			d.self.id, d.self.name, r.ID, membersKey))
	}
}

package configs

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"
)

const lookupTimeout = 2 * time.Second

// A machine is what a process knows about its host.
type machine struct {
	name      string
	addresses []netip.Addr
	lookup    func(host string) []netip.Addr
}

// thisMachine leaves out what it cannot read. cluster.self then has to name the member.
func thisMachine() *machine {
	m := &machine{lookup: func(host string) []netip.Addr {
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		found, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		return found
	}}
	m.name, _ = os.Hostname()
	assigned, _ := net.InterfaceAddrs()
	for _, address := range assigned {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil {
			m.addresses = append(m.addresses, prefix.Addr())
		}
	}
	return m
}

func (m *machine) has(address netip.Addr) bool {
	return address.IsLoopback() || slices.Contains(m.addresses, address.Unmap().WithZone(""))
}

func (m *machine) hasAddressOf(h clusterHost) bool {
	address, err := netip.ParseAddr(h.host)
	return err == nil && m.has(address)
}

func (m *machine) hasNameOf(h clusterHost) bool {
	short := firstLabel(m.name)
	return strings.EqualFold(short, h.name) || net.ParseIP(h.host) == nil && strings.EqualFold(short, firstLabel(h.host))
}

func (m *machine) resolvesToItself(h clusterHost) bool {
	return net.ParseIP(h.host) == nil && slices.ContainsFunc(m.lookup(h.host), m.has)
}

// find returns the entries that may be this machine. It asks DNS only if nothing else identifies one.
func (m *machine) find(hosts []clusterHost) (found []clusterHost) {
	for _, is := range []func(clusterHost) bool{m.hasAddressOf, m.hasNameOf, m.resolvesToItself} {
		matching := slices.DeleteFunc(slices.Clone(hosts), func(h clusterHost) bool { return !is(h) })
		if len(matching) == 1 {
			return matching
		}
		if len(found) == 0 {
			found = matching
		}
	}
	return found
}

func hostNames(hosts []clusterHost) string {
	var names []string
	for _, h := range hosts {
		names = append(names, h.name)
	}
	return strings.Join(names, ", ")
}

// clusterSelf returns this process's entry. Outside the service, a member stands in for a machine that has none.
func (k *checker) clusterSelf(hosts []clusterHost, m *machine, outside bool) clusterHost {
	if name := k.c.Cluster.Self; name != "" {
		if i := slices.IndexFunc(hosts, func(h clusterHost) bool { return h.name == name }); i >= 0 {
			return hosts[i]
		}
		k.failf(selfKey, "want one of %s, have %q", hostNames(hosts), name)
		return clusterHost{}
	}
	found := m.find(hosts)
	if len(found) == 1 {
		return found[0]
	}
	cause := "no entry has this machine's IP address or its host name " + m.name
	if len(found) > 1 {
		cause = hostNames(found) + " are all on this machine"
	}
	member := hosts[slices.IndexFunc(hosts, func(h clusterHost) bool { return !h.witness })]
	if outside {
		k.c.note(selfKey, membersKey, "assuming "+member.name+", because "+cause)
	} else {
		k.clash(selfKey, membersKey, "must be given, because %s; name one of %s with %s or --set %s=NAME", cause, hostNames(hosts), variableName(selfKey), selfKey)
	}
	return member
}

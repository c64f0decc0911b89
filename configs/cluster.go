package configs

import (
	"hash/crc32"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
)

const (
	membersKey = "cluster.members"
	witnessKey = "cluster.witness"
	selfKey    = "cluster.self"
)

// Cluster declares a replicated group in one file for all its hosts.
type Cluster struct {
	// The hosts that hold the store, each as `NAME=HOST` or `NAME=HOST:PORT`. With `witness` they must be 3 or 5. See
	// [Declared clusters](#declared-clusters).
	Members []string `koanf:"members"`
	// A host that only votes in elections, written like a member. A pair needs one.
	Witness string `koanf:"witness"`
	// Name of this host. Defaults to the entry that has this machine's IP address or host name.
	Self string `koanf:"self"`
}

// Declared reports whether the configuration declares a cluster.
func (c *Cluster) Declared() bool { return len(c.Members) > 0 }

// A clusterHost is an entry of cluster.members or cluster.witness.
type clusterHost struct {
	name    string
	id      int64
	host    string
	port    int // the first of portCount ports; 0 for the usual ports
	witness bool
}

// The distances of a host's ports from the one in its entry.
const (
	firstPort  = iota // name server, or a sidecar's RocketMQ input
	secondPort        // broker, or a sidecar's HTTP input
	replicationPort
	controllerPort
	portCount
)

// parseClusterHost parses [NAME[/ID]=]HOST[:PORT]. It returns what is wrong with the entry, or "".
func parseClusterHost(entry string) (h clusterHost, problem string) {
	label, address, named := strings.Cut(entry, "=")
	if !named {
		address = entry
	}
	address = strings.TrimSpace(address)
	h.host = strings.TrimSuffix(strings.TrimPrefix(address, "["), "]")
	if host, port, err := net.SplitHostPort(address); err == nil {
		h.host = host
		if h.port, err = strconv.Atoi(port); err != nil || h.port < 1 || h.port > math.MaxUint16+1-portCount {
			return h, "has no valid port"
		}
	}
	if h.host == "" || badHost(h.host) || unspecified(h.host) {
		return h, "has no host that others can dial"
	}
	if !named && net.ParseIP(h.host) != nil {
		return h, "needs a name, which stays when the address changes; write NAME=" + address
	} else if !named {
		label = firstLabel(h.host)
	}
	name, id, numbered := strings.Cut(strings.TrimSpace(label), "/")
	if !elementName.MatchString(name) {
		return h, "needs a name of letters, digits, - and _"
	}
	h.name, h.id = name, idOfName(name)
	if numbered {
		var err error
		if h.id, err = strconv.ParseInt(id, 10, 64); err != nil || h.id < 1 {
			return h, "needs an ID above 0 after the /"
		}
	}
	return h, ""
}

func firstLabel(host string) string {
	label, _, _ := strings.Cut(host, ".")
	return label
}

// idOfName returns a member's replication ID. It depends on nothing but the name, and stores record it, so
// the result must never change.
func idOfName(name string) int64 {
	digits := name[len(strings.TrimRight(name, "0123456789")):]
	if id, err := strconv.ParseInt(digits, 10, 32); err == nil && id > 0 {
		return id
	}
	if letter := strings.ToLower(name)[0]; len(name) == 1 && letter >= 'a' {
		return int64(letter-'a') + 1
	}
	return 10000 + int64(crc32.ChecksumIEEE([]byte(name))%90000)
}

// overlaps reports whether two entries would listen on the same address.
func (h clusterHost) overlaps(o clusterHost) bool {
	return strings.EqualFold(h.host, o.host) && max(h.port-o.port, o.port-h.port) < portCount
}

// clusterHosts returns the valid entries of the declaration, sorted by name.
func (k *checker) clusterHosts() (hosts []clusterHost) {
	add := func(key, entry string) {
		h, problem := parseClusterHost(entry)
		if h.witness = key == witnessKey; problem != "" {
			k.failf(key, "%q %s", entry, problem)
			return
		}
		for _, o := range hosts {
			switch {
			case o.name == h.name:
				k.failf(key, "the name %s is given twice", h.name)
			case o.id == h.id && !h.witness:
				k.failf(key, "%s and %s both get the ID %d; give one another, as in %[2]s/ID=HOST", o.name, h.name, h.id)
			case o.overlaps(h):
				k.failf(key, "%s and %s are on one host, so they need ports that are at least %d apart", o.name, h.name, portCount)
			}
		}
		hosts = append(hosts, h)
	}
	for _, entry := range k.c.Cluster.Members {
		add(membersKey, entry)
	}
	if k.c.Cluster.Witness != "" {
		add(witnessKey, k.c.Cluster.Witness)
	}
	if n := len(hosts); len(k.problems) == 0 && n != 3 && n != maxVoters {
		k.failf(membersKey, "want 3 or 5 hosts including cluster.witness, have %d: a majority must remain when one fails, so a pair needs a witness", n)
	}
	slices.SortFunc(hosts, func(a, b clusterHost) int { return strings.Compare(a.name, b.name) })
	return hosts
}

// DeclaredReplicas returns the replication IDs of all members. It returns nil without a declaration, and if
// replication.id overrides this member's, because the others' may then differ too.
func (c *Config) DeclaredReplicas() (ids []int64) {
	_, r, _ := c.Replicated()
	for _, entry := range c.Cluster.Members {
		h, _ := parseClusterHost(entry)
		if h.name == c.Cluster.Self && h.id != r.ID {
			return nil
		}
		ids = append(ids, h.id)
	}
	slices.Sort(ids)
	return ids
}

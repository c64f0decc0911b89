package configs

import (
	"cmp"
	"net"
	"strconv"
	"strings"
)

// haProperties are the broker.conf properties that configure replication.
var haProperties = []string{
	"brokerRole", "haListenPort", "brokerIP2", "haMasterAddress", "inSyncReplicas", "minInSyncReplicas",
	"enableAutoInSyncReplicas", "slaveTimeout", "totalReplicas", "allAckInSyncStateSet",
}

// haSettings are the replication properties of a broker.conf whose effect depends on other sources.
type haSettings struct {
	asyncMaster Origin // of brokerRole=ASYNC_MASTER; zero for any other role
	bind, ip    string // bindAddress and brokerIP2
	port        string // haListenPort
	origin      Origin // of the last of these three; zero if none is given
	unusedNotes []string
}

// setReplication translates haProperties.
//
// ASYNC_MASTER is also the role of Apache's single broker, and earlier releases ran such a file
// without replication. It therefore selects no role here (see completeBrokerConf), and properties
// that Apache ignores for it cannot make it fail.
func (r *brokerConfReader) setReplication() *haSettings {
	const at = "broker.replication."
	ha := &haSettings{}
	role := r.given["brokerRole"]
	name, ok := r.expanded(role)
	switch name = strings.ToUpper(name); {
	case role.Key == "" || !ok:
	case name == "ASYNC_MASTER":
		ha.asyncMaster = r.originOf(role.Line)
		r.set(at+"ack", AckAsync, role.Line)
	case name == "SYNC_MASTER":
		r.set(at+"role", ReplicationMaster, role.Line)
	case name == "SLAVE":
		r.set(at+"role", ReplicationSlave, role.Line)
	default:
		r.problem(role.Key, role.Line, "%q is not one of ASYNC_MASTER, SYNC_MASTER, SLAVE", name)
	}
	if name == "SYNC_MASTER" || name == "SLAVE" {
		r.setInSyncRules()
	} else {
		for _, property := range []string{"inSyncReplicas", "minInSyncReplicas", "enableAutoInSyncReplicas", "slaveTimeout", "haMasterAddress"} {
			if p, ok := r.given[property]; ok {
				r.note(p, "is ignored without brokerRole=SYNC_MASTER or SLAVE")
			}
		}
	}
	for property, value := range map[string]*string{"bindAddress": &ha.bind, "brokerIP2": &ha.ip, "haListenPort": &ha.port} {
		if p, ok := r.given[property]; ok {
			// An invalid value is kept, and reported as an address if the broker replicates.
			text, err := r.env.substitute(&node{}, p.Value, 0)
			if err != nil {
				text = p.Value
			}
			*value = strings.Trim(strings.TrimSpace(text), "[]")
			ha.origin = r.originOf(max(ha.origin.Line, p.Line))
		}
	}
	for _, property := range []string{"brokerIP2", "haListenPort"} {
		if p, ok := r.given[property]; ok {
			ha.unusedNotes = append(ha.unusedNotes, r.originOf(p.Line).String()+": "+property+
				" is ignored: the broker runs alone; to accept slaves, set brokerRole=ASYNC_MASTER and access.peer_secret_file")
		}
	}
	return ha
}

// setInSyncRules translates the properties of a master that waits for slaves, or of a slave that may become one.
func (r *brokerConfReader) setInSyncRules() {
	const at = "broker.replication."
	if p, ok := r.given["haMasterAddress"]; ok {
		r.set(at+"master", p.Value, p.Line)
	}
	if p, ok := r.given["slaveTimeout"]; ok {
		r.set(at+"max_lag", p.Value+"ms", p.Line)
	}
	// With enableAutoInSyncReplicas, Apache lowers the number of copies that it waits for down to minInSyncReplicas.
	minimum := "inSyncReplicas"
	if auto, _ := r.expanded(r.given["enableAutoInSyncReplicas"]); strings.EqualFold(auto, "true") {
		minimum = "minInSyncReplicas"
	} else if p, ok := r.given["minInSyncReplicas"]; ok {
		r.note(p, "is ignored without enableAutoInSyncReplicas=true; inSyncReplicas is the minimum")
	}
	if p, ok := r.given[minimum]; ok {
		r.set(at+"min_in_sync", p.Value, p.Line)
	}
}

// completeBrokerConf derives the replication keys that depend on all sources. An ASYNC_MASTER becomes a master
// once a secret or an allowlist says who its slaves are. The replication port follows the broker's, as in Apache.
func (c *Config) completeBrokerConf(ha *haSettings) {
	const at = "broker.replication."
	r := &c.Broker.Replication
	hasPeers := c.Access.PeerSecretFile != "" && !c.Sidecar.Replication.enabled() || len(r.ClassicAllow) > 0
	if ha.asyncMaster != (Origin{}) && hasPeers && !c.given(at+"role") {
		r.Role, c.origins[at+"role"] = ReplicationMaster, ha.asyncMaster
	}
	if !r.enabled() {
		c.notes = append(c.notes, ha.unusedNotes...)
		return
	}
	origin := cmp.Or(ha.origin, c.Origin(at+"role"))
	if !c.given(at + "listen") {
		host, port, _ := net.SplitHostPort(c.Broker.Listen)
		if ha.ip != "" && ha.ip != host && ha.bind == "" {
			host = "0.0.0.0"
		}
		if number, err := strconv.Atoi(ha.port); ha.port != "" && (err != nil || number > 0) {
			port = ha.port
		} else if number, _ := strconv.Atoi(port); number > 0 {
			port = strconv.Itoa(number + 1)
		}
		r.Listen, c.origins[at+"listen"] = net.JoinHostPort(host, port), origin
	}
	if _, port, _ := net.SplitHostPort(r.Listen); ha.ip != "" && port != "0" && !c.given(at+"advertise") {
		r.Advertise, c.origins[at+"advertise"] = net.JoinHostPort(ha.ip, port), origin
	}
}

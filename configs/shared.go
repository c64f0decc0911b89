package configs

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/text/keynames"
)

// hostKeys are the keys below a role or access that may differ between replicas, with all keys below them.
var hostKeys = []string{
	"listen", "advertise", "id", "namesrv", "vip_channel", "tls", "anonymous", "flush_interval", "flush_window", "store.dir", "store.segment",
	"inputs.*.listen", "inputs.*.advertise", "inputs.*.vip_channel", "inputs.*.tls", "inputs.*.unix", "inputs.*.udp", "inputs.*.tcp",
	"inputs.*.anonymous", "inputs.*.allowed_hosts", "inputs.tail", "upstreams.*.tls.ca", "upstreams.*.tls.cert", "upstreams.*.tls.key",
	"replication.role", "replication.group", "replication.id", "replication.listen", "replication.advertise", "replication.master",
	"replication.protocol", "replication.classic_allow", "replication.controllers",
	"replication.ack", // a slave's broker.conf cannot set it
	"inner", "peer_secret_file",
}

// SharedDigests returns a digest of each value that should be equal on all replicas of the replicated store,
// by key. That is the role's whole section and access, apart from what belongs to one host. A list or table has a digest
// of its own, which covers only its length or its names, so keys that another release lacks can be ignored.
func (c *Config) SharedDigests() map[string]string {
	if c.own != nil { // a slave gets the overlay only after its health window
		c = c.own.WithReplicationOf(c)
	}
	values := map[string]string{}
	switch role, _, _ := c.Replicated(); role {
	case RoleBroker:
		c.addValues(values, newSchema().key(role), role, reflect.ValueOf(c.Broker))
	case RoleSidecar:
		c.addValues(values, newSchema().key(role), role, reflect.ValueOf(c.Sidecar))
		c.omitEnrollment(values)
	}
	for _, f := range c.forwardings() {
		if role, _, _ := c.Replicated(); f.Role == role {
			f.unifyLogins(values)
		}
	}
	c.addValues(values, newSchema().key("access"), "access", reflect.ValueOf(c.Access))
	digests := map[string]string{}
	for key, value := range values {
		key = keynames.Original(key) // a peer may run another release
		sum := sha256.Sum256([]byte(key + "=" + value))
		digests[key] = hex.EncodeToString(sum[:8])
	}
	return digests
}

func (c *Config) addValues(values map[string]string, n *node, key string, v reflect.Value) {
	_, inRole, _ := strings.Cut(key, ".")
	if slices.ContainsFunc(hostKeys, func(pattern string) bool { return matchesKey(pattern, inRole) }) {
		return
	}
	var value string
	switch n.kind {
	case section:
		for i, k := range n.keys {
			c.addValues(values, k, join(key, k.name), v.Field(i))
		}
		return
	case table:
		var names []string
		for name, element := range v.Seq2() {
			names = append(names, name.String())
			c.addValues(values, n.element, join(key, name.String()), element)
		}
		value = fmt.Sprintf("%q", slices.Sorted(slices.Values(names)))
	case list:
		for i := range v.Len() {
			c.addValues(values, n.element, fmt.Sprintf("%s[%d]", key, i), v.Index(i))
		}
		value = fmt.Sprint(v.Len())
	default:
		value = c.comparableValue(n, key, v)
	}
	values[key] = value
}

// matchesKey reports whether a key matches a pattern, in which * stands for one name.
func matchesKey(pattern, key string) bool {
	ok, _ := path.Match(strings.ReplaceAll(pattern, ".", "/"), strings.ReplaceAll(key, ".", "/"))
	return ok
}

// comparableValue returns a value as a text that does not depend on a file's path, on spacing or on the order of addresses.
func (c *Config) comparableValue(n *node, key string, v reflect.Value) string {
	switch {
	case n.file:
		return fmt.Sprintf("%x", c.files[key].sum)
	case n.name == "namesrv":
		addresses, _ := reflect.TypeAssert[[]string](v)
		return fmt.Sprintf("%q", slices.Sorted(slices.Values(addresses)))
	case n.separator != "":
		return strings.Join(strings.Fields(v.String()), " ")
	case n.kind == texts:
		return fmt.Sprintf("%q", v.Interface())
	case v.CanInt():
		return fmt.Sprint(v.Int())
	}
	return fmt.Sprint(v.Interface())
}

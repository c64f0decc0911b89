package configs

import (
	"fmt"
	"slices"
	"strings"
)

// This file supports one rule: the replication keys that a reload can change (role, master and
// min_in_sync) never return to older values by themselves. The other nodes may have acted on the
// new values, so going back could leave the group with two masters.

// WithReplicationOf returns a copy of c whose replication role, master and min_in_sync are those of
// current.
func (c *Config) WithReplicationOf(current *Config) *Config {
	merged := *c
	for _, role := range storeRoles {
		to, from := merged.replication(role), current.replication(role)
		to.Role, to.Master, to.MinInSync = from.Role, from.Master, from.MinInSync
	}
	return &merged
}

// ReplicationOverrides returns the replication role, master and min_in_sync in the form of
// Loader.Set. It returns nil if the process replicates nothing.
func (c *Config) ReplicationOverrides() []string {
	if role, _, ok := c.Replicated(); ok {
		return c.liveReplicationKeys(role)
	}
	return nil
}

func (c *Config) liveReplicationKeys(role string) []string {
	at, r := role+".replication.", c.replication(role)
	return []string{at + "role=" + r.Role, at + "master=" + r.Master, fmt.Sprint(at, "min_in_sync=", r.MinInSync)}
}

// CheckFallback returns Problems if file, which need not be valid, asks for another replication
// role, master or min_in_sync than fallback has. It ignores values that cannot be read.
func (l Loader) CheckFallback(file []byte, fallback *Config) error {
	var problems Problems
	if b, err := l.fileLayers(file); err == nil && b.environ(l.Environ, l.OldNames) == nil && b.set(l.Set, l.OldNames) == nil {
		tree := b.merged()
		for _, role := range storeRoles {
			for _, setting := range fallback.liveReplicationKeys(role) {
				key, kept, _ := strings.Cut(setting, "=")
				if asked := tree.String(key); fallback.Has(role) && b.origins[key].Source == FromFile && asked != kept && !b.problems.concern(key) {
					problems = append(problems, Problem{key, b.origins[key], fmt.Sprintf("is %q, so the last good configuration, which has %q, cannot be used", asked, kept)})
				}
			}
		}
	}
	return problems.err()
}

func (ps Problems) concern(key string) bool {
	return slices.ContainsFunc(ps, func(p Problem) bool { return p.Key == key })
}

// togglesReplication reports whether a change turns replication or elections on or off, which needs a restart.
func togglesReplication(key, old, new string) bool {
	manual := func(role string) bool { return role == ReplicationMaster || role == ReplicationSlave }
	return strings.HasSuffix(key, ".replication.role") && (!manual(old) || !manual(new))
}

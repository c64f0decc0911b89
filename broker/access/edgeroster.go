package access

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/identity"
)

const (
	groupPrefix = "sluice-"
	// checksumLen is that of the end of a default group whose name had to be changed.
	checksumLen = len("-0123abcd")
	// groupsRow and an edge id name the row of the groups that the edge keeps, up to maxKeptGroups.
	groupsRow     = "downlinks:"
	maxKeptGroups = 64
)

// A roster indexes the table of enrollments for the edge role. It never changes.
type roster struct {
	of       *edgeView
	reserved ruleSet // the topics of commands that no edge's * covers
	received ruleSet // the other topics that edges receive
	dotted   dottedIDs
}

// dottedIDs are the ids with a dot, by their spelling in a group.
type dottedIDs map[string][]string

func (d dottedIDs) add(edge string) {
	if strings.Contains(edge, ".") {
		d[undotted(edge)] = append(d[undotted(edge)], edge)
	}
}

// rosterCache has the latest roster. The zero value is ready.
type rosterCache struct {
	building sync.Mutex
	latest   atomic.Pointer[roster]
}

// roster returns the index of the current table.
func (c *Control) roster() *roster {
	cache := &c.rosters
	if r := cache.latest.Load(); r != nil && r.of == c.edges.Load().View() {
		return r
	}
	cache.building.Lock()
	defer cache.building.Unlock()
	r, now := cache.latest.Load(), c.edges.Load().View()
	if r == nil || r.of != now {
		r = newRoster(now)
		cache.latest.Store(r)
	}
	return r
}

func newRoster(table *edgeView) *roster {
	r := &roster{of: table, dotted: dottedIDs{}}
	// The defaults count before any edge has them, so that no command can be planted for a later one.
	rules := []rule{topicRule(enroll.CommandTopic), topicRule(enroll.CommandsOf + "*")}
	var received []rule
	for edge, row := range table.All() {
		if len(row.hosts()) > 0 {
			r.dotted.add(edge)
		}
		for _, host := range row.hosts() {
			if host.Revoked {
				continue
			}
			topics := strings.Fields(host.Receive)
			received = appendCustomTopics(received, row.Receive.or(topics))
			if host.reserves() {
				rules = appendCustomTopics(rules, topics)
			}
		}
	}
	r.reserved, r.received = newRuleSet(rules), newRuleSet(received)
	return r
}

// appendCustomTopics leaves out the default topics, and *: an edge that reads everything must not stop the others.
func appendCustomTopics(rules []rule, topics []string) []rule {
	for _, text := range topics {
		if r := topicRule(text); !r.deny && text != "*" && text != enroll.CommandTopic && !strings.HasPrefix(text, enroll.CommandsOf) {
			rules = append(rules, r)
		}
	}
	return rules
}

func undotted(edge string) string { return strings.ReplaceAll(edge, ".", "_") }

// groupOwner returns the edge that has a group as the default of a downlink, or "". asker, unless it is "", counts
// as enrolled.
//
// sluice-shop-7-prices can be a group of shop or of shop-7. The longer id gets it, unless the other has used it before
// that one joined. An id with a dot is spelled like others, so its groups end in a checksum, which is proof. That cannot
// be checked if the downlink's name has been changed too; such a group goes to an id with a dot only if no other id has
// the spelling.
func (c *Control) groupOwner(group, asker string) string {
	return c.groupOwnerAmong(c.Enrolled, c.roster().dotted, group, asker)
}

// GroupOwner returns the enrolled edge that has a group as the default of a downlink, or "".
func (c *Control) GroupOwner(group string) string { return c.groupOwner(group, "") }

// groupOwnerAmong is groupOwner for the known ids.
func (c *Control) groupOwnerAmong(known func(edge string) bool, dotted dottedIDs, group, asker string) (owner string) {
	name, ok := strings.CutPrefix(group, groupPrefix)
	if !ok {
		return ""
	}
	table, sum := c.edges.Load().View(), len(name)-checksumLen
	for end := strings.LastIndexByte(name, '-'); end > 0; end = strings.LastIndexByte(name[:end], '-') {
		spelling := name[:end]
		if owner == "" && (spelling == asker || known(spelling)) || slices.Contains(keptGroups(table, spelling), group) {
			owner = spelling
		}
		if end >= sum || name[sum] != '-' {
			continue
		}
		ids := dotted[spelling]
		if asker != spelling && undotted(asker) == spelling && !known(asker) {
			ids = append([]string{asker}, ids...)
		}
		for _, id := range ids {
			if identity.DownlinkGroup(id, name[end+1:sum]) == group {
				return id
			}
		}
		if owner == "" && len(ids) == 1 {
			owner = ids[0]
		}
	}
	return owner
}

func keptGroups(table *edgeView, edge string) []string {
	return table.Get(groupsRow + edge).withoutHosts().Groups
}

// keepGroup records the first use of one of the edge's groups that a longer id could have too.
func (r *edgeRole) keepGroup(group string) {
	downlink, own := strings.CutPrefix(group, groupPrefix+r.edge+"-")
	isNew := func(kept []string) bool { return len(kept) < maxKeptGroups && !slices.Contains(kept, group) }
	if !own || !strings.Contains(downlink, "-") || !isNew(keptGroups(r.control.edges.Load().View(), r.edge)) || checkText(group) != nil {
		return
	}
	_ = r.control.changeEdge("", func(now *edgeView) (edgeChanges, error) { // the next request tries again
		if kept := keptGroups(now, r.edge); isNew(kept) {
			return edgeChanges{groupsRow + r.edge: {Groups: append(slices.Clip(kept), group)}}, nil
		}
		return nil, nil
	})
}

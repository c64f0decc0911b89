package access

import (
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/enroll"
	"github.com/sluicemq/sluice/internal/identity"
	"github.com/sluicemq/sluice/protocol/rights"
)

const (
	groupPrefix = "sluice-"
	// checksumLen is that of the end of a default group whose name had to be changed.
	checksumLen = len("-0123abcd")
)

// A roster indexes the table of enrollments for the edge role. It never changes.
type roster struct {
	of         *edgeView
	downlinked ruleSet             // the topics that edges receive
	dotted     map[string][]string // the ids with a dot, by their spelling in a group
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
	r := &roster{of: table, dotted: map[string][]string{}}
	// The defaults count before any edge has them, so that no command can be planted for a later one.
	rules := []rule{topicRule(enroll.CommandTopic), topicRule(enroll.CommandsOf + "*")}
	for edge, row := range table.All() {
		if len(row.hosts()) > 0 && strings.Contains(edge, ".") {
			r.dotted[undotted(edge)] = append(r.dotted[undotted(edge)], edge)
		}
		for _, host := range row.hosts() {
			for p := range strings.FieldsSeq(host.Receive) {
				// An edge that reads everything must not stop the others from sending.
				if !host.Revoked && p != "*" && p != enroll.CommandTopic && !strings.HasPrefix(p, enroll.CommandsOf) {
					rules = append(rules, topicRule(p))
				}
			}
		}
	}
	r.downlinked = newRuleSet(rules)
	return r
}

func topicRule(text string) rule {
	name, prefix := strings.CutSuffix(text, "*")
	return rule{pattern: pattern{rights.Topic, name, prefix}, actions: rights.Sub}
}

func (r *roster) isDownlinked(topic string) bool {
	return r.downlinked.closest(rights.Topic, []byte(topic), rights.Sub, netip.Addr{}) != nil
}

func undotted(edge string) string { return strings.ReplaceAll(edge, ".", "_") }

// groupOwner returns the edge that has a group as the default of a downlink, or "". asker, unless it is "", counts
// as enrolled.
//
// sluice-shop-7-prices can be a group of shop or of shop-7, and the longer id gets it. An id with a dot is spelled
// like others, so its groups end in a checksum, which is proof. That cannot be checked if the downlink's name has
// been changed too; such a group goes to an id with a dot only if no other id has the spelling.
func (c *Control) groupOwner(group, asker string) (owner string) {
	name, ok := strings.CutPrefix(group, groupPrefix)
	if !ok {
		return ""
	}
	dotted, sum := c.roster().dotted, len(name)-checksumLen
	for end := strings.LastIndexByte(name, '-'); end > 0; end = strings.LastIndexByte(name[:end], '-') {
		spelling := name[:end]
		if owner == "" && (spelling == asker || c.Enrolled(spelling)) {
			owner = spelling
		}
		if end >= sum || name[sum] != '-' {
			continue
		}
		ids := dotted[spelling]
		if asker != spelling && undotted(asker) == spelling && !c.Enrolled(asker) {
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

package access

import (
	"net/netip"
	"slices"

	"github.com/sluicemq/sluice/protocol/rights"
)

// MayReadAll reports whether a user who has passed SignIn may read the messages of every topic, whatever its name.
// It logs nothing.
func (c *Control) MayReadAll(user string, from netip.Addr) bool {
	g := c.guardOf(user, from)
	if !g.of.Authentication || !g.of.Authorization || g.user.super {
		return true
	}
	// No topic has a zero byte, so only the rules for a prefix or for everything decide on such a name.
	readsUnnamed := func(prefix string) bool { return g.may(rights.Topic, []byte(prefix+"\x00"), reading) }
	deniesSome := func(r rule) bool {
		if r.on != rights.Topic {
			return false
		}
		if r.prefix {
			return !readsUnnamed(r.name)
		}
		return !g.may(rights.Topic, []byte(r.name), reading)
	}
	book := &g.user.rules
	return readsUnnamed("") && !slices.ContainsFunc(book.custom.rules, deniesSome) && !slices.ContainsFunc(book.fallback.rules, deniesSome)
}

// HasReadRight reports whether a user who has passed SignIn may read the messages of a topic. It logs nothing.
func (c *Control) HasReadRight(user string, from netip.Addr, topic string) bool {
	g := c.guardOf(user, from)
	return !g.of.Authentication || !g.of.Authorization || g.user.super || g.may(rights.Topic, []byte(topic), reading)
}

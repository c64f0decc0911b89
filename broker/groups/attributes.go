package groups

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/protocol"
)

// The changes of attributes that a request may ask for.
const (
	setPriorityFactor    = "+" + protocol.AttributePriorityFactor
	removePriorityFactor = "-" + protocol.AttributePriorityFactor
)

func checkAttributes(c *protocol.SubscriptionGroupConfig) error {
	for _, name := range slices.Sorted(maps.Keys(c.Attributes)) {
		if name != setPriorityFactor && name != removePriorityFactor {
			return fmt.Errorf("attribute %.64q is unknown, want %s or %s", name, setPriorityFactor, removePriorityFactor)
		}
	}
	text, set := c.Attributes[setPriorityFactor]
	if !set {
		return nil
	}
	if _, removed := c.Attributes[removePriorityFactor]; removed {
		return fmt.Errorf("attribute %q is both set and removed", protocol.AttributePriorityFactor)
	}
	if factor, err := strconv.Atoi(text); err != nil || factor < 0 || factor > protocol.MaxPriorityFactor {
		return fmt.Errorf("attribute %q is %.32q, want 0 to %d", protocol.AttributePriorityFactor, text, protocol.MaxPriorityFactor)
	}
	return nil
}

// changedAttributes returns the attributes of old, which may be nil, after changes that have passed checkAttributes.
func changedAttributes(old *Group, changes map[string]string) map[string]string {
	next := map[string]string{}
	if old != nil {
		maps.Copy(next, old.Attributes)
	}
	if _, removed := changes[removePriorityFactor]; removed {
		delete(next, protocol.AttributePriorityFactor)
	}
	if text, set := changes[setPriorityFactor]; set {
		factor, _ := strconv.Atoi(text)
		next[protocol.AttributePriorityFactor] = strconv.Itoa(factor) // without leading zeros, which have no limit
	}
	return next
}

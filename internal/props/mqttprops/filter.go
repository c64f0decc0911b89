package mqttprops

import (
	"errors"
	"fmt"
	"strings"
)

// CheckFilter returns why MQTT does not allow a topic filter, or nil.
func CheckFilter(filter string) error {
	for level := range strings.SplitSeq(filter, "/") {
		if len(level) > 1 && strings.ContainsAny(level, "+#") {
			return errors.New("the wildcards + and # must each stand alone between slashes")
		}
	}
	if strings.Contains(filter, "#/") {
		return errors.New("the wildcard # must be the last level")
	}
	return CheckTopic(strings.NewReplacer("+", "x", "#", "x").Replace(filter))
}

// Matches reports whether a filter selects a topic. A filter that begins with a wildcard selects none that begins with $.
func Matches(filter, topic string) bool {
	if strings.HasPrefix(topic, "$") && !strings.HasPrefix(filter, "$") {
		return false
	}
	for filter != "#" {
		want, filterRest, filterGoesOn := strings.Cut(filter, "/")
		level, topicRest, topicGoesOn := strings.Cut(topic, "/")
		if want != "+" && want != level {
			return false
		}
		if !filterGoesOn || !topicGoesOn {
			return filterGoesOn == topicGoesOn || filterRest == "#"
		}
		filter, topic = filterRest, topicRest
	}
	return true
}

// Overlap reports whether some topic matches both filters.
func Overlap(a, b string) bool {
	if strings.HasPrefix(a, "$") != strings.HasPrefix(b, "$") {
		return false
	}
	for a != "#" && b != "#" {
		levelA, restA, moreA := strings.Cut(a, "/")
		levelB, restB, moreB := strings.Cut(b, "/")
		if levelA != levelB && levelA != "+" && levelB != "+" {
			return false
		}
		if !moreA || !moreB {
			return moreA == moreB || restA == "#" || restB == "#"
		}
		a, b = restA, restB
	}
	return true
}

// Prefixes rename the topics that cross a bridge in one direction.
type Prefixes struct{ Remove, Add string }

// Check returns why a prefix cannot be part of a topic, or nil.
func (p Prefixes) Check() error {
	if err := CheckTopic(p.Remove + p.Add + "x"); err != nil {
		return fmt.Errorf("invalid prefix: %w", err)
	}
	return nil
}

// Apply removes the one prefix, if the topic has it, and then adds the other.
func (p Prefixes) Apply(topic string) string { return p.Add + strings.TrimPrefix(topic, p.Remove) }

// Source returns the topic that Apply turns into the given one, or false if there is none.
func (p Prefixes) Source(topic string) (string, bool) {
	rest, ok := strings.CutPrefix(topic, p.Add)
	return p.Remove + rest, ok
}

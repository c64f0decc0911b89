package mqttprops

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// A Pair is a user property, or a property of a stored message.
type Pair struct{ Key, Value string }

// Fold returns the properties in which user properties are stored. MQTT allows empty values and repeated names, and
// RocketMQ does not. So the values of one name are joined with commas, and empty results are left out.
func Fold(user []Pair) (stored []Pair) {
	for _, u := range user {
		if i := slices.IndexFunc(stored, func(p Pair) bool { return p.Key == u.Key }); i >= 0 {
			stored[i].Value += "," + u.Value
		} else {
			stored = append(stored, u)
		}
	}
	return slices.DeleteFunc(stored, func(p Pair) bool { return p.Value == "" })
}

// LayoutOf returns the property Layout, with which Unfold reverses Fold: the names in their order, each with the length
// of its value. It has no values, so a route that changes or removes a property leaves no copy behind.
func LayoutOf(user []Pair) string {
	entries := make([]string, len(user))
	for i, u := range user {
		entries[i] = url.QueryEscape(u.Key) + "=" + strconv.Itoa(len(u.Value))
	}
	return strings.Join(entries, "&")
}

// Unfold returns the user properties that a layout lists, as they were. others are the stored properties that it does
// not list, or that have changed since.
func Unfold(stored []Pair, layout string) (listed, others []Pair) {
	if layout == "" {
		return nil, stored
	}
	entries, values := parseLayout(layout), map[string]string{}
	missing := map[string]int{} // bytes, with a comma after each value
	for _, e := range entries {
		missing[e.name] += e.length + 1
		values[e.name] = ","
	}
	for _, p := range stored {
		values[p.Key] = p.Value + ","
	}
	for name, value := range values {
		missing[name] -= len(value)
	}
	for _, e := range entries {
		if rest := values[e.name]; missing[e.name] == 0 {
			listed, values[e.name] = append(listed, Pair{e.name, rest[:e.length]}), rest[e.length+1:]
		}
	}
	return listed, slices.DeleteFunc(stored, func(p Pair) bool { return missing[p.Key] == 0 })
}

type layoutEntry struct {
	name   string
	length int
}

// parseLayout skips malformed entries.
func parseLayout(layout string) (entries []layoutEntry) {
	for entry := range strings.SplitSeq(layout, "&") {
		escaped, digits, _ := strings.Cut(entry, "=")
		name, nameErr := url.QueryUnescape(escaped)
		length, lengthErr := strconv.ParseUint(digits, 10, 16)
		if nameErr == nil && lengthErr == nil {
			entries = append(entries, layoutEntry{name, int(length)})
		}
	}
	return entries
}

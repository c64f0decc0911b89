// Package keynames converts between the current and the original names of configuration keys.
//
// People read and write the current names. Programs get the original ones, in JSON, in the fields of the Go API and
// on the wire, because they compare keys as strings. Stored overlays and a last good configuration may have either.
package keynames

import (
	"slices"
	"strings"
)

// A Rename changes the last name of a full key.
type Rename struct{ Original, Current string }

// Renames lists sections before the keys in them, whose Original has the section's current name.
var Renames = []Rename{
	{"sidecar.doors", "sidecar.inputs"},
	{"sidecar.lanes", "sidecar.routes"},
	{"sidecar.inputs.mqtt.routes", "sidecar.inputs.mqtt.topic_map"},
}

// Current returns a full key, in any mix of names, as the manual writes it.
func Current(key string) string {
	for _, r := range Renames {
		key = replacePrefix(key, r.Original, r.Current)
	}
	return key
}

// Original returns a full key, in any mix of names, as every release knows it.
func Original(key string) string {
	key = Current(key)
	for _, r := range slices.Backward(Renames) {
		key = replacePrefix(key, r.Current, r.Original)
	}
	return key
}

// AllCurrent returns the Current form of each key.
func AllCurrent(keys []string) []string {
	current := make([]string, len(keys))
	for i, key := range keys {
		current[i] = Current(key)
	}
	return current
}

func replacePrefix(key, from, to string) string {
	rest, found := strings.CutPrefix(key, from)
	if found && (rest == "" || rest[0] == '.' || rest[0] == '[') {
		return to + rest
	}
	return key
}

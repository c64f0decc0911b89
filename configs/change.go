package configs

import (
	"reflect"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/text/keynames"
)

// A Change is a key that differs between two configurations. Values are as Show prints them, so
// they are the same when a secret, or the content of a file, is what differs.
type Change struct {
	Key     string `json:"key"`           // in its original spelling; a named element of a list goes by its name: streams[logs].ttl
	Old     string `json:"old,omitempty"` // empty: the key is new
	New     string `json:"new,omitempty"` // empty: the key is gone
	Restart bool   `json:"restart,omitempty"`

	origin Origin
}

// Changes are in the order of the new configuration, keys that are gone last.
type Changes []Change

// Touch tells whether one of the keys has changed, or something below it.
func (cs Changes) Touch(keys ...string) bool {
	return slices.ContainsFunc(cs, func(c Change) bool {
		return slices.ContainsFunc(keys, func(key string) bool { return within(keynames.Current(c.Key), keynames.Current(key)) })
	})
}

// Keys lists what has changed.
func (cs Changes) Keys() []string {
	keys := make([]string, len(cs))
	for i, c := range cs {
		keys[i] = c.Key
	}
	return keys
}

// Diff compares two configurations. Of an element that comes or goes it lists the keys that were
// given, not its defaults.
func Diff(old, new *Config) Changes {
	var changes Changes
	oldKeys, before := old.entries()
	newKeys, after := new.entries()
	for _, key := range newKeys {
		was, existed := before[key]
		is := after[key]
		if existed && was.same(is) || !existed && !is.given {
			continue
		}
		changes = append(changes, Change{keynames.Original(key), was.shown, is.shown, !mayChange(key) || togglesReplication(key, was.text, is.text), new.nearestOrigin(is.key)})
	}
	for _, key := range oldKeys {
		if _, stays := after[key]; !stays && before[key].given {
			changes = append(changes, Change{keynames.Original(key), before[key].shown, "", !mayChange(key), new.nearestOrigin(before[key].key)})
		}
	}
	return changes
}

// An entry is a value, ready to be compared.
type entry struct {
	key   string // with indexes
	shown string
	text  string // unmasked
	file  keyFile
	given bool // it is not merely the default of an element
}

func (e entry) same(o entry) bool { return e.shown == o.shown && e.text == o.text && e.file == o.file }

// entries are all values under the keys of a Change. The order of named elements is a value of
// their list.
func (c *Config) entries() (keys []string, entries map[string]entry) {
	entries = map[string]entry{}
	var renames []string
	order := map[string][]string{}
	c.each(func(key string, _ *node, v reflect.Value) {
		if strings.HasSuffix(key, "].name") && v.String() != "" {
			list := parent(parent(key))
			renames = append(renames, parent(key), list+"["+v.String()+"]")
			order[list] = append(order[list], v.String())
		}
	})
	byName := strings.NewReplacer(renames...)
	c.each(func(key string, n *node, v reflect.Value) {
		e := entry{key: key, shown: c.shownAt(key, n, v), file: c.files[key], given: c.given(key) || !n.hasDef && !v.IsZero()}
		if n.kind == text {
			e.text = v.String()
		}
		key = byName.Replace(key)
		keys, entries[key] = append(keys, key), e
	})
	for _, list := range sortedKeys(order) {
		keys, entries[list] = append(keys, list), entry{key: list, shown: "[" + strings.Join(order[list], ", ") + "]", given: true}
	}
	return keys, entries
}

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

	indexedKey string // as origins has it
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
	oldNames := old.elementNames()
	newNames := new.elementNames()
	inUse := map[string]bool{} // most keys of a long list are in neither, and would fill an edge's memory
	old.markKeysInUse(oldNames, inUse)
	new.markKeysInUse(newNames, inUse)
	oldKeys, before := old.entries(oldNames, inUse)
	newKeys, after := new.entries(newNames, inUse)
	for _, key := range newKeys {
		was, existed := before[key]
		is := after[key]
		if existed && was.same(is) || !existed && !is.given {
			continue
		}
		changes = append(changes, Change{keynames.Original(key), was.shown, is.shown, !mayChange(key) || togglesReplication(key, was.text, is.text), is.key})
	}
	for _, key := range oldKeys {
		if _, stays := after[key]; !stays && before[key].given {
			changes = append(changes, Change{keynames.Original(key), before[key].shown, "", !mayChange(key), before[key].key})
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

// elementNames has the names of the list elements of a configuration.
type elementNames struct {
	inKeys *strings.Replacer   // puts names in the place of indexes
	order  map[string][]string // by the key of a list
}

func (c *Config) elementNames() elementNames {
	var renames []string
	order := map[string][]string{}
	c.each(func(key string, _ *node, v reflect.Value) {
		if strings.HasSuffix(key, "].name") && v.String() != "" {
			list := parent(parent(key))
			renames = append(renames, parent(key), list+"["+v.String()+"]")
			order[list] = append(order[list], v.String())
		}
	})
	return elementNames{strings.NewReplacer(renames...), order}
}

// markKeysInUse adds the keys that are given or have a value to inUse, spelled as in a Change.
func (c *Config) markKeysInUse(names elementNames, inUse map[string]bool) {
	c.each(func(key string, _ *node, v reflect.Value) {
		if c.given(key) || !v.IsZero() {
			inUse[names.inKeys.Replace(key)] = true
		}
	})
}

// entries are the values of the keys in use, under the keys of a Change. The order of named elements is a value of
// their list.
func (c *Config) entries(names elementNames, inUse map[string]bool) (keys []string, entries map[string]entry) {
	entries = map[string]entry{}
	c.each(func(key string, n *node, v reflect.Value) {
		named := names.inKeys.Replace(key)
		if !inUse[named] {
			return
		}
		e := entry{key: key, shown: c.shownAt(key, n, v), file: c.files[key], given: c.given(key) || !n.hasDef && !v.IsZero()}
		if n.kind == text {
			e.text = v.String()
		}
		keys, entries[named] = append(keys, named), e
	})
	for _, list := range sortedKeys(names.order) {
		keys, entries[list] = append(keys, list), entry{key: list, shown: "[" + strings.Join(names.order[list], ", ") + "]", given: true}
	}
	return keys, entries
}

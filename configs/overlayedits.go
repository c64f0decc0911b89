package configs

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
)

// This file tells a local edit that an overlay hides from a value that the overlay was meant to replace.

// A fingerprint has a digest of a key's value, or one for each element of a list.
type fingerprint []string

// HiddenEdits returns the keys that were changed at the edge since an overlay has replaced them, unless the overlay has
// the change too. They are also among the Mistakes.
func (c *Config) HiddenEdits() []Problem { return c.hiddenEdits }

// OverlayBase returns the Overlay.Base for the configuration's overlay, or "" if it has none.
func (c *Config) OverlayBase() string { return c.overlayBase }

// findHiddenEdits compares the edge's own value of each key that the overlay sets with the overlay's base.
func (c *Config) findHiddenEdits(o Overlay, file string) {
	var earlier map[string]fingerprint
	_ = json.Unmarshal([]byte(o.Base), &earlier) // without a base, the present values become it
	own, inForce, base := c.own.fingerprints(), c.fingerprints(), map[string]fingerprint{}
	for key, origin := range c.origins {
		if origin.Name == o.Name && !strings.Contains(key, "[") {
			base[key] = own[key]
		}
	}
	for _, key := range sortedKeys(base) {
		was, known := earlier[key]
		if !known {
			continue
		}
		base[key] = was
		if !isHidden(was, own[key], inForce[key]) {
			continue
		}
		p := c.own.ProblemAt(key, "a local change has no effect, because "+o.Name+" from the core sets this key")
		if p.Origin.Source == FromDefault { // the change has removed the key
			p.Origin = Origin{Source: FromFile, Name: file}
		}
		c.hiddenEdits, c.mistakes, c.notes = append(c.hiddenEdits, p), append(c.mistakes, p), append(c.notes, p.String())
	}
	text, _ := json.Marshal(base) // strings cannot fail
	c.overlayBase = string(text)
}

// isHidden reports whether the change from base to own is missing from the value in force. A list in force has the change
// if it has the new elements and not the removed ones, whatever else it has.
func isHidden(base, own, inForce fingerprint) bool {
	if slices.Equal(own, base) || slices.Equal(own, inForce) {
		return false
	}
	added, removed := own.without(base), base.without(own)
	if len(added) == 0 && len(inForce) >= len(base) { // the overlay may have its own version of a removed element
		return true
	}
	return len(added.without(inForce)) > 0 || len(removed.without(inForce)) < len(removed)
}

func (f fingerprint) without(other fingerprint) fingerprint {
	return slices.DeleteFunc(slices.Clone(f), func(digest string) bool { return slices.Contains(other, digest) })
}

// fingerprints returns those of all keys outside lists. They cover no secret, no variable's value, and no default in
// an element, so they are the same outside the service and in a release with further keys.
func (c *Config) fingerprints() map[string]fingerprint {
	var places []string // keys and elements, in their order
	values, unexpanded := map[string]string{}, c.Unexpanded()
	c.each(func(key string, n *node, v reflect.Value) {
		place, inElement, isElement := strings.Cut(key, "]")
		if isElement && (v.IsZero() || n.hasDef && !c.given(key)) {
			return
		}
		if values[place] == "" {
			places = append(places, place)
		}
		values[place] += inElement + "=" + unexpanded.shownAt(key, n, v) + "\n"
	})
	all := map[string]fingerprint{}
	for _, place := range places {
		key, _, _ := strings.Cut(place, "[")
		sum := sha256.Sum256([]byte(values[place]))
		all[key] = append(all[key], hex.EncodeToString(sum[:8]))
	}
	return all
}

package configs

import (
	"fmt"
	"reflect"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"
)

// DefaultYAML returns a configuration file that spells out every default.
func DefaultYAML() string { return defaultYAML() }

var defaultYAML = sync.OnceValue(func() string {
	var out strings.Builder
	out.WriteString("# The defaults of Sluice. docs/reference/configuration.md describes every key.\n" +
		"# The upstreams and lists of a configuration file replace those below as a whole.\n")
	newSchema().writeDefaults(&out, "")
	return out.String()
})

func (n *node) writeDefaults(out *strings.Builder, indent string) {
	for _, k := range n.keys {
		if k.kind == section {
			out.WriteString(indent + k.name + ":\n")
			k.writeDefaults(out, indent+"  ")
		} else {
			out.WriteString(indent + k.name + ": " + k.defaultText() + "\n")
		}
	}
}

// defaultText returns the default of a key in YAML flow style.
func (n *node) defaultText() string {
	switch {
	case !n.hasDef:
		return n.kind.zero()
	case n.element != nil:
		return n.fallback
	}
	return shown(n, n.declared(n.fallback))
}

// zero returns the zero value of a kind in YAML flow style.
func (k kind) zero() string {
	return [...]string{section: "{}", table: "{}", list: "[]", texts: "[]", text: `""`, boolean: "false", integer: "0", size: "0", duration: "0s"}[k]
}

// declared parses a value from a struct tag. An invalid tag is a programming error.
func (n *node) declared(tag string) reflect.Value {
	v, err := n.parse(tag)
	if err != nil {
		panic(fmt.Sprintf("configs: invalid tag on %s: %v", n.name, err))
	}
	return reflect.ValueOf(v)
}

func (n *node) declaredNumber(tag string) int64 { return n.declared(tag).Int() }

// distributeDefaults moves the default tag of a section to its keys, so that two uses of one
// struct can have different defaults.
func (n *node) distributeDefaults() {
	var defaults map[string]string
	if err := yaml.Unmarshal([]byte(n.fallback), &defaults); err != nil {
		panic(fmt.Sprintf("configs: invalid tag on %s: %v", n.name, err))
	}
	for name, value := range defaults {
		k := n.key(name)
		k.fallback, k.hasDef = value, true
	}
	n.fallback, n.hasDef = "", false
}

// fillDefaults adds missing defaults to the values of the section n. The elements of tables and
// lists need this, because they are only known once all sources are merged.
func (n *node) fillDefaults(values map[string]any, prefix, upstreamKind string, origins map[string]Origin) {
	if own, ok := values["kind"].(string); ok {
		upstreamKind = own
	}
	for _, k := range n.keys {
		key := join(prefix, k.name)
		value, given := values[k.name]
		switch {
		case !k.appliesTo(upstreamKind):
		case k.kind == section:
			if !given {
				values[k.name] = map[string]any{}
			}
			k.fillDefaults(values[k.name].(map[string]any), key, upstreamKind, origins)
		case k.kind == table && given:
			for name, element := range value.(map[string]any) {
				k.element.fillDefaults(element.(map[string]any), join(key, name), upstreamKind, origins)
			}
		case k.kind == list && given:
			for i, element := range value.([]any) {
				k.element.fillDefaults(element.(map[string]any), fmt.Sprintf("%s[%d]", key, i), upstreamKind, origins)
			}
		case k.hasDef && !given:
			values[k.name], origins[key] = k.declared(k.defaultFor(upstreamKind)).Interface(), Origin{Source: FromDefault}
		}
	}
}
